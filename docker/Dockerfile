# Two images from one file:
#   agent     runs agents: an MQTT client and numerical libraries, without recording or plotting
#   recorder  records and evaluates a run
# Only the build needs the internet: docker build --target agent -t vicinal-agent:VERSION -f docker/Dockerfile .
# vicinal/_deploy/compose/image/Dockerfile builds the same images from an installed vicinal.

# Pinned by tag and multi-platform digest. Update both manually.
ARG VICINAL_PYTHON_IMAGE=python:3.14.8-slim-bookworm@sha256:c8137f4c460908c8763f281c8f22c431eb5c538514ba9553fc3a89c06b7cfb88
# Either argument replaces the base image. Compose projects take the first one from the environment.
ARG PYTHON=${VICINAL_PYTHON_IMAGE}

FROM ${PYTHON} AS wheel
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
WORKDIR /src
COPY docker/requirements-build.txt ./
RUN pip install -r requirements-build.txt
COPY pyproject.toml README.md LICENSE ./
COPY vicinal vicinal
COPY node node
COPY broker broker
COPY topologies topologies
RUN python -m build --wheel --no-isolation --outdir /wheels

FROM ${PYTHON} AS agent-environment
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ONLY_BINARY=:all:
WORKDIR /src
COPY vicinal/_deploy/compose/image/requirements-agent.txt vicinal/_deploy/compose/image/constraints.txt ./
RUN python -m venv --without-pip /opt/vicinal \
    && pip --python /opt/vicinal/bin/python install -r requirements-agent.txt -c constraints.txt

FROM agent-environment AS recorder-environment
# The recorder needs exactly the packages listed in the constraints.
RUN pip --python /opt/vicinal/bin/python install -r constraints.txt

# vicinal is a separate layer in both images, so a source change does not reinstall the dependencies.
FROM agent-environment AS project
COPY --from=wheel /wheels /wheels
RUN pip --python /opt/vicinal/bin/python install --no-deps --prefix /project /wheels/*.whl

FROM ${PYTHON} AS base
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
COPY --from=project /project /opt/vicinal
CMD ["vicinal", "--help"]

FROM base AS agent
COPY --from=agent-environment /opt/vicinal /opt/vicinal
COPY --from=project /project /opt/vicinal
CMD ["python", "-P", "-m", "vicinal.node", "--help"]
