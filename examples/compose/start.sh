# An instance that served users before its sidecar has joined would be missing from totals.
# After the timeout it starts anyway, so that a broken cluster cannot keep the shop down.
starling await 1 --timeout 20s

# With --preload, the port opens only when the code is loaded. Until then, calls do not wait for this instance.
exec gunicorn --preload --workers 3 --worker-class uvicorn_worker.UvicornWorker --bind :8000 shop:app
