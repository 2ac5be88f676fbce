#!/bin/bash
# Run the tests of this folder from the wheel, on a Windows Python under Wine (x86-64).
#
#   wine.sh FOLDER [ARGUMENTS OF PYTEST...]
#
# Wine's files and the Windows Python go into FOLDER, about 2 GB, and are reused by the next call. The script needs
# micromamba. If Wine is missing, it needs root on Debian to install it. LINUX_PYTHON names a Python with pip and
# vicinal, which builds the wheel and gives the result to compare with. WINDOWS_PYTHON selects a version.
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,/^set /s/^# \?//p' "$0"; exit 2; }
mkdir -p "$1"
folder=$(cd "$1" && pwd)
shift
tests=$(cd "$(dirname "$0")" && pwd)
linux_python=${LINUX_PYTHON:-python3}
version=${WINDOWS_PYTHON:-$(cat "$tests/../../.python-version")}
base=$folder/python-$version
venv=$folder/venv-$version

export WINEPREFIX=$folder/prefix WINEARCH=win64 WINEDEBUG=${WINEDEBUG:--all} LC_ALL=C.UTF-8
# Wine 8's own ucrtbase lacks functions that NumPy 2 calls, and conda-forge's Python brings Microsoft's.
# Wine's debugger would outlive an agent that a test crashes.
export WINEDLLOVERRIDES="ucrtbase=n,b;mscoree=;mshtml=;winemenubuilder.exe=d;winedbg.exe=d"
export WINEPATH="Z:$base;Z:$base/Library/bin"

# Run a Windows program. Wine 8 gives Python usable standard streams only if they are pipes.
windows() { { : | wine "$@" 2>&1 >&3 | cat >&2; } 3>&1 | cat; }

install_wine() {
    if command -v wine > /dev/null && command -v ld > /dev/null; then return; fi
    if [ "$(id -u)" != 0 ] || ! command -v apt-get > /dev/null; then
        echo "wine or ld: not found; install a 64-bit Wine and binutils" >&2
        exit 2
    fi
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends wine wine64 binutils
}

create_prefix() {
    if [ -e "$WINEPREFIX/ready" ]; then return; fi
    windows wineboot --init
    windows winecfg -v win10
    # Wine 8 lacks bcryptprimitives.dll, from which Go and Rust take random bytes. Forward that one function.
    local library=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
    if [ ! -e "$library" ]; then
        printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' > "$folder/prng.def"
        ld -m i386pep --shared -e 0 -o "$library" "$folder/prng.def"
    fi
    touch "$WINEPREFIX/ready"
}

install_python() {
    if [ ! -e "$base/python.exe" ]; then
        command -v micromamba > /dev/null || { echo "micromamba: not found; it installs the Windows Python" >&2; exit 2; }
        micromamba create -y -q --platform win-64 -p "$base" -c conda-forge "python=$version"
    fi
    # Wine 8 aborts in CopyFile2 and in queries of WMI. Where they are missing, shutil and platform do without.
    printf '%s\n' 'import _winapi, sys' 'del _winapi.CopyFile2' 'sys.modules["_wmi"] = None' > "$base/Lib/sitecustomize.py"
    # As on a user's machine, the environment's python.exe only starts the real one, under another process id.
    [ -e "$venv/Scripts/pip.exe" ] || windows "$base/python.exe" -m venv "Z:$venv"
}

install_vicinal() {
    local linux_pip=("$linux_python" -m pip --disable-pip-version-check -q)
    local windows_pip=(windows "$venv/Scripts/python.exe" -m pip --isolated --disable-pip-version-check -q)
    local extras='[plot,page,compose,check]'
    rm -rf "$folder/dist"
    "${linux_pip[@]}" wheel --no-deps -w "$folder/dist" "$tests/../.."
    local wheels=("$folder"/dist/*.whl)
    # Linux's pip evaluates markers for itself, so name the packages that have one.
    "${linux_pip[@]}" download --platform win_amd64 --python-version "$version" --only-binary :all: \
        -d "$folder/wheels" "${wheels[0]}$extras" pytest tzdata colorama
    rm -f "$folder"/wheels/vicinal-*.whl
    # Windows' pip installs, so that the programs are where users have them.
    if [ -e "$venv/Scripts/vicinal.exe" ]; then "${windows_pip[@]}" uninstall -y vicinal; fi
    "${windows_pip[@]}" install --no-index --no-compile --find-links "Z:$folder/wheels" "Z:${wheels[0]}$extras" pytest
}

install_wine
trap 'wineserver -k || true' EXIT  # ends only the processes of this prefix
create_prefix
install_python
install_vicinal
rm -rf "$folder/linux-run"
"$linux_python" -P -m vicinal run transformer-8 --quiet --json --set record.plot=false --out "$folder/linux-run" \
    > "$folder/linux.json"
# Without bytecode, every process would compile its imports again.
unset PYTHONDONTWRITEBYTECODE
LINUX_RESULT=Z:$folder/linux.json windows "$venv/Scripts/pytest.exe" "Z:$tests" "$@"
