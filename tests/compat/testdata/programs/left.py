"""The only machine that runs owns each key, and has the entries."""

from starlingmesh import App

with App() as app:
    assert app.owns("job", method="report")
    assert [entry.key for entry in app.bucket("flags").entries()] == ["mode"]
    assert app.conflicts() == []
    assert [result.node for result in app.multicall_stream("report", timeout=60)] == ["left"]
