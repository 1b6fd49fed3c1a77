/** OpenTelemetry tracing, for `import`. */
export * from './opentelemetry.js';
