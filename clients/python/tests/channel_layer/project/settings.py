import json
import os

ALLOWED_HOSTS = ["*"]
INSTALLED_APPS = ["channels", "channel_layer.project"]
ROOT_URLCONF = "channel_layer.project.urls"
ASGI_APPLICATION = "channel_layer.project.asgi.application"
CHANNEL_LAYERS = {"default": json.loads(os.environ["LAYER"])}
