# mypy: allow-subclassing-any

from typing import Any

from asgiref.sync import async_to_sync
from channels.layers import get_channel_layer
from django.core.management.base import BaseCommand

from channel_layer.project.urls import say


class Command(BaseCommand):
    help = "Send a text to the room, and a job whose result goes to a channel."

    def add_arguments(self, parser: Any) -> None:
        parser.add_argument("channel")

    def handle(self, channel: str, **options: Any) -> None:
        say("from a command")
        async_to_sync(get_channel_layer().send)("jobs", {"type": "job", "name": "early job", "reply": channel})
