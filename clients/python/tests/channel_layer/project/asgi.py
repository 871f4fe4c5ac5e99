# mypy: allow-subclassing-any

import os
from typing import Any

from asgiref.sync import async_to_sync
from channels.consumer import SyncConsumer
from channels.generic.websocket import AsyncWebsocketConsumer
from channels.routing import ChannelNameRouter, ProtocolTypeRouter
from django.core.asgi import get_asgi_application


class Chat(AsyncWebsocketConsumer):
    async def connect(self) -> None:
        await self.channel_layer.group_add("room", self.channel_name)
        await self.accept()
        await self.send(self.channel_name)

    async def disconnect(self, code: int) -> None:
        await self.channel_layer.group_discard("room", self.channel_name)

    async def receive(self, text_data: str | None = None, bytes_data: bytes | None = None) -> None:
        if text_data and text_data.startswith("job "):
            await self.channel_layer.send("jobs", {"type": "job", "name": text_data, "reply": self.channel_name})
        else:
            await self.channel_layer.group_send("room", {"type": "chat.text", "text": text_data, "data": bytes_data})

    async def chat_text(self, message: dict[str, Any]) -> None:
        await self.send(message["text"], message.get("data"))

    async def chat_gap(self, message: dict[str, Any]) -> None:
        await self.send("gap")


class Jobs(SyncConsumer):
    def job(self, message: dict[str, Any]) -> None:
        reply = {"type": "chat.text", "text": f"{message['name']} by {os.getpid()}"}
        async_to_sync(self.channel_layer.send)(message["reply"], reply)


application = ProtocolTypeRouter(
    {
        "http": get_asgi_application(),
        "websocket": Chat.as_asgi(),
        "channel": ChannelNameRouter({"jobs": Jobs.as_asgi()}),
    }
)
