FROM python:3.15-slim
COPY --from=localhost/starling:shop /starling /usr/local/bin/
COPY --from=library . /library
RUN pip install --no-cache-dir /library fastapi gunicorn uvicorn-worker
RUN useradd --create-home shop && install -d -o shop /run/starling /data
USER shop
WORKDIR /app
COPY shop.py start.sh starling.yaml ./
