/** Continues a writer's OpenTelemetry trace in a consumer. */

import { Client, DataClass } from '@kimberlite/client';
import { instrument, writerContext } from '@kimberlite/client/opentelemetry';
import { context, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { TracerProvider } from '@opentelemetry/sdk-trace';

context.setGlobalContextManager(new AsyncLocalStorageContextManager());
trace.setGlobalTracerProvider(new TracerProvider());
const tracer = trace.getTracer('clinic');

await using client = await Client.connect({ addresses: ['memory:'], tenantId: 1 });
const visits = await client.createStream('visits', DataClass.PHI);
// cut-begin
instrument(client, { propagate: true });

const admit = tracer.startSpan('admit');
await context.with(trace.setSpan(context.active(), admit), () =>
  client.append(visits, ['admitted']),
);
admit.end();

for await (const event of client.events(visits)) {
  const bill = tracer.startSpan('bill', {}, writerContext(event));
  console.log('same trace:', bill.spanContext().traceId === admit.spanContext().traceId);
  bill.end();
}
// cut-end
