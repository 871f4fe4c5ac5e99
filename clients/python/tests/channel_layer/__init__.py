"""Tests of the layer for Django Channels. Those that use the fixture `backend` also run with channels_redis."""
