/**
 * OpenTelemetry tracing. It requires the package `@opentelemetry/api`.
 *
 * @module
 */

import * as api from '@opentelemetry/api';
import { Client, KimberliteError, type StreamEvent, VERSION } from './index.js';
import { columnCount } from './attributes.js';
import { TRACEABLE, type WriteSpan } from './tracer.js';

/** The options of {@link instrument}. */
export interface InstrumentOptions {
  /** Defaults to the global provider. */
  tracerProvider?: api.TracerProvider | undefined;
  /**
   * Makes sampled writes add a `traceparent` to the metadata of their events. A retry with the key
   * of an error must then come from the same process.
   */
  propagate?: boolean | undefined;
}

const SERVER = /^(?!embedded:|memory:)(?:\w+:\/\/)?\[?([^\]/]+)\]?:(\d{1,5})$/;
const TRACEPARENT = /^(?!ff|00.{54})[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(?:$|-)/;

function serverAttributes([address = '', ...others]: readonly string[]): api.Attributes {
  const server = others.length === 0 ? SERVER.exec(address) : null;
  return server === null ? {} : { 'server.address': server[1], 'server.port': Number(server[2]) };
}

function callAttributes(name: string, target: unknown): api.Attributes {
  const streamId = name === 'query' ? undefined : target;
  const attributes: api.Attributes = { 'db.operation.name': name };
  if (typeof streamId === 'number' || typeof streamId === 'bigint') {
    attributes['kimberlite.stream.id'] = Number(streamId);
  }
  return attributes;
}

/** Omits the message, which can quote SQL. */
function errorAttributes(error: unknown): api.Attributes {
  if (error instanceof KimberliteError) {
    return { 'error.type': error.code, 'db.response.status_code': error.code };
  }
  // The second test recognizes the errors of other realms.
  const isError =
    error instanceof Error || Object.prototype.toString.call(error) === '[object Error]';
  return { 'error.type': isError ? (error as Error).name : '_OTHER' };
}

function traceparentOf(ids: api.SpanContext): string | undefined {
  return (ids.traceFlags & api.TraceFlags.SAMPLED) === 0 || !api.isSpanContextValid(ids)
    ? undefined
    : `00-${ids.traceId}-${ids.spanId}-${ids.traceFlags.toString(16).padStart(2, '0')}`;
}

function writeSpan(span: api.Span, propagate: boolean): WriteSpan {
  return {
    options(given) {
      const value =
        propagate && (given.traceparent ?? '') === ''
          ? traceparentOf(span.spanContext())
          : undefined;
      // A copy would lose inherited options.
      return value === undefined
        ? given
        : (Object.create(given, { traceparent: { value } }) as typeof given);
    },
    sending({ lengths, attributes }) {
      const count = lengths.length / (1 + columnCount(attributes));
      if (count > 1) {
        span.setAttribute('db.operation.batch.size', count);
      }
    },
  };
}

/**
 * Records a span for each call of a client and of its views. Calling it again replaces the options.
 */
export function instrument(client: Client, options: InstrumentOptions = {}): void {
  const { tracerProvider = api.trace, propagate = false, ...unknown } = options;
  if (!(client instanceof Client)) {
    throw new TypeError('client must be the result of: await Client.connect(options)');
  }
  if (
    typeof options !== 'object' ||
    typeof propagate !== 'boolean' ||
    Object.keys(unknown).length > 0
  ) {
    throw new TypeError('options takes only tracerProvider and the boolean propagate');
  }
  const tracer = tracerProvider.getTracer('kimberlite', VERSION);
  const traceable = client[TRACEABLE]();
  const common = {
    'db.system.name': 'kimberlite',
    'db.namespace': String(client.tenantId),
    ...serverAttributes(traceable.addresses),
  };
  traceable.tracer = async (name, target, run) => {
    const attributes = { ...common, ...callAttributes(name, target) };
    const span = tracer.startSpan(name, { kind: api.SpanKind.CLIENT, attributes });
    try {
      const result = await run(writeSpan(span, propagate));
      // Masking is reliable only for valid SQL.
      if (name === 'query' && typeof target === 'string') {
        span.setAttributes({ 'db.query.text': traceable.maskSql?.(target) });
      }
      return result;
    } catch (error) {
      span.setAttributes(errorAttributes(error)).setStatus({ code: api.SpanStatusCode.ERROR });
      throw error;
    } finally {
      span.end();
    }
  };
}

/**
 * Returns the active context with the span that wrote an event, for use as a parent or link. If the
 * event has no valid `traceparent`, the context is unchanged.
 */
export function writerContext(event: StreamEvent): api.Context {
  const traceparent = event.metadata?.['traceparent'];
  const fields = typeof traceparent === 'string' ? TRACEPARENT.exec(traceparent) : null;
  const [, traceId = '', spanId = '', flags = ''] = fields ?? [];
  const writer = { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true };
  const active = api.context.active();
  return api.isSpanContextValid(writer) ? api.trace.setSpanContext(active, writer) : active;
}
