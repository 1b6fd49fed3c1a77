/** The client's hook for aggregates, which are in another bundle. @internal */

/** The key of the method that takes a command's step, the same in every bundle. @internal */
export const AGGREGATE_STEP = Symbol.for('kimberlite.aggregateStep');
