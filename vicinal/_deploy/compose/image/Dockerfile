# Written by `vicinal compose`. It builds two images from the copies of vicinal and your pure packages beside this file:
#   agent     runs agents: an MQTT client, numerical libraries and the packages of requirements.txt
#   recorder  also records and evaluates a run

ARG VICINAL_PYTHON_IMAGE=python:3.14.8-slim-bookworm@sha256:c8137f4c460908c8763f281c8f22c431eb5c538514ba9553fc3a89c06b7cfb88

FROM ${VICINAL_PYTHON_IMAGE} AS agent-dependencies
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_PYTHON=/opt/vicinal/bin/python
WORKDIR /src
COPY requirements-agent.txt constraints.txt ./
RUN python -m venv --without-pip /opt/vicinal \
    && pip install --only-binary :all: -r requirements-agent.txt -c constraints.txt

FROM agent-dependencies AS recorder-dependencies
RUN pip install --only-binary :all: -r constraints.txt

# Your packages come last in both images, so that a change of requirements.txt reinstalls none of the above.
FROM agent-dependencies AS agent-environment
COPY *.whl vicinal-version.txt requirements.txt ./
# The copies are installed first, and vicinal is pinned, so that a package that depends on it cannot fetch another. The
# versions in requirements.txt take precedence over those in constraints.txt.
RUN pip install --no-deps ./*.whl \
    && pip install --prefer-binary -r requirements.txt -c vicinal-version.txt

FROM recorder-dependencies AS recorder-environment
COPY *.whl vicinal-version.txt requirements.txt ./
RUN pip install --no-deps ./*.whl \
    && pip install --prefer-binary -r requirements.txt -c vicinal-version.txt

FROM ${VICINAL_PYTHON_IMAGE} AS base
# An agent's arrays are small, so linear algebra threads would only compete for cores.
ENV PATH=/opt/vicinal/bin:$PATH \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONUNBUFFERED=1 \
    OMP_NUM_THREADS=1 \
    OPENBLAS_NUM_THREADS=1 \
    MKL_NUM_THREADS=1
# The official image has no bytecode for the standard library, so every agent would compile what it imports.
RUN python -m compileall -q -x '/(site-packages|tests?|idlelib|tkinter|turtledemo)/' \
    "$(python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
# A named volume inherits the mode of /var/lib/vicinal, so agents can store their state there under any user id.
RUN groupadd --gid 10001 vicinal \
    && useradd --uid 10001 --gid vicinal --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin vicinal \
    && install -d -m 1777 /var/lib/vicinal
USER 10001:10001
WORKDIR /

FROM base AS recorder
COPY --from=recorder-environment /opt/vicinal /opt/vicinal
CMD ["vicinal", "--help"]

FROM base AS agent
COPY --from=agent-environment /opt/vicinal /opt/vicinal
CMD ["python", "-P", "-m", "vicinal.node", "--help"]
