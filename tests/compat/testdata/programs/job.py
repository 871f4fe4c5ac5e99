"""Serves the method job, and prints a line for each run."""

import signal

from starlingmesh import App

app = App()
app.handle("job", applications="one")(lambda _: print("ran", flush=True))
with app:
    print("serving", flush=True)
    signal.pause()
