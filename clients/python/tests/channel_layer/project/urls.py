from typing import Any

from asgiref.sync import async_to_sync
from channels.layers import get_channel_layer
from django.http import HttpResponse
from django.urls import path


def say(text: str) -> None:
    async_to_sync(get_channel_layer().group_send)("room", {"type": "chat.text", "text": text})


def view(request: Any, text: str) -> Any:
    say(text)
    return HttpResponse()


urlpatterns = [path("say/<text>", view)]
