"""Source code for test programs that need the native library to log a warning."""

# The warning names the group, and arrives on a thread of the library.
CAUSE_WARNING = """
def cause_warning(client, group):
    import threading
    from kimberlite import DataClass
    stop = threading.Event()

    def fail(event):
        raise RuntimeError

    client.append(group, [b""], create_stream=DataClass.NON_PHI)
    client.consume(group, fail, prefix=group, stop=stop, on_error=lambda *_: stop.set())
"""
