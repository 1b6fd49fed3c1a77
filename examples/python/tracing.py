"""Continues a writer's OpenTelemetry trace in a consumer."""

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

from kimberlite import Client, DataClass
from kimberlite.opentelemetry import instrument, writer_context

trace.set_tracer_provider(TracerProvider())
tracer = trace.get_tracer("clinic")

with Client.connect(["memory:"], tenant_id=1) as client:
    visits = client.create_stream("visits", DataClass.PHI)
    # cut-begin
    instrument(client, propagate=True)

    with tracer.start_as_current_span("admit") as admit:
        client.append(visits, [b"admitted"])

    for event in client.events(visits):
        with tracer.start_as_current_span("bill", writer_context(event)) as bill:
            same = bill.get_span_context().trace_id == admit.get_span_context().trace_id
            print("same trace:", same)
    # cut-end
