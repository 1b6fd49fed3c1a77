/**
 * Executes test-fixtures/scenarios.yaml, rendered as JSON, through this SDK:
 *
 *     node run.mjs FILE.json
 *
 * test-fixtures/README.md explains the language.
 */

import { readFileSync } from 'node:fs';
import { KimberliteError } from '@kimberlite/client';
import { Operations } from './operations.mjs';
import {
  type Json,
  type JsonObject,
  Named,
  ScenarioError,
  integer,
  isObject,
  numberOf,
  only,
  same,
} from './values.mjs';

const WITH_EXPECTED_OFFSET = ['append', 'append_with_key'];

interface Counts {
  executed: number;
  steps: number;
  checks: number;
  failed: number;
}

/** Executes the steps of one scenario. */
class Runner extends Operations {
  private readonly saved = new Named<Json>('nothing was saved as');

  constructor(private readonly counts: Counts) {
    super();
  }

  /** Returns a value with its references replaced. */
  private resolve(value: Json): Json {
    if (Array.isArray(value)) {
      return value.map((item) => this.resolve(item));
    }
    if (isObject(value)) {
      const entries = Object.entries(value).map(([key, item]) => [key, this.resolve(item)]);
      return Object.fromEntries(entries) as JsonObject;
    }
    if (typeof value !== 'string' || !value.startsWith('$')) {
      return value;
    }
    const parts = /^\$(\w+)([+-]\d+)?$/.exec(value);
    if (parts?.[1] === undefined) {
      throw new ScenarioError(`${value} is not a reference`);
    }
    const saved = this.saved.named(parts[1]);
    return parts[2] === undefined ? saved : integer(BigInt(numberOf(saved)) + BigInt(parts[2]));
  }

  async step(operation: string, raw: JsonObject): Promise<void> {
    const given: JsonObject = {};
    const expectations: [string, Json][] = [];
    const saves: [string, string][] = [];
    for (const [key, value] of Object.entries(raw)) {
      const isArgument = key === 'expected_offset' && WITH_EXPECTED_OFFSET.includes(operation);
      if (key.startsWith('save_')) {
        saves.push([key.slice('save_'.length), value as string]);
      } else if (key.startsWith('expected_') && !isArgument) {
        expectations.push([key.slice('expected_'.length), this.resolve(value)]);
      } else {
        given[key] = this.resolve(value);
      }
    }
    const result = await this.result(operation, given);
    const error = expectations.find(([field]) => field === 'error');
    if ('error' in result && error === undefined) {
      throw new ScenarioError(
        `failed with ${String(result['error'])}: ${String(result['error_detail'])}`,
      );
    }
    if (!('error' in result) && error !== undefined) {
      throw new ScenarioError(`succeeded, not ${String(error[1])}`);
    }
    for (const [field, expected] of expectations) {
      this.counts.checks += 1;
      compare(field, expected, result);
    }
    for (const [field, name] of saves) {
      const value = result[field];
      if (value === undefined) {
        throw new ScenarioError(`there is no ${field} to save`);
      }
      this.saved.set(name, value);
    }
    if (operation === 'create_stream' && !('error' in result)) {
      this.streams.set(given['name'] as string, numberOf(result['stream_id'] as Json) as never);
    }
  }

  private async result(operation: string, given: JsonObject): Promise<JsonObject> {
    try {
      return await this.execute(operation, given);
    } catch (error) {
      if (!(error instanceof KimberliteError)) {
        throw error;
      }
      return {
        error: error.code,
        error_detail: error.detail,
        error_retryable: error.retryable,
        error_reason: error.reason,
        error_stream_id: error.streamId ?? 0,
      };
    }
  }
}

function compare(field: string, expected: Json, result: JsonObject): void {
  const named = (suffix: string): Json | undefined => result[field.slice(0, -suffix.length)];
  let actual: Json | undefined;
  let fits: boolean;
  if (field.endsWith('_contains')) {
    actual = named('_contains');
    fits = Array.isArray(actual)
      ? actual.some((item) => same(expected, item))
      : typeof actual === 'string' && typeof expected === 'string' && actual.includes(expected);
  } else if (field.endsWith('_at_least')) {
    actual = named('_at_least');
    fits = actual !== undefined && numberOf(actual) >= numberOf(expected);
  } else {
    actual = result[field];
    fits = actual !== undefined && same(expected, actual);
  }
  if (!fits) {
    const [wanted, got] = [expected, actual].map((value) => JSON.stringify(value));
    throw new ScenarioError(`expected_${field}: ${String(wanted)} does not fit ${String(got)}`);
  }
}

async function runScenario(scenario: Json, backend: string, counts: Counts): Promise<void> {
  const runner = new Runner(counts);
  counts.executed += 1;
  let position = 'before the first step';
  try {
    only(scenario, ['name', 'backend', 'steps']);
    for (const [index, step] of (scenario['steps'] as JsonObject[]).entries()) {
      counts.steps += 1;
      position = `step ${index + 1}`;
      const [entry, ...more] = Object.entries(step);
      if (entry === undefined || more.length > 0) {
        throw new ScenarioError('it is not one operation');
      }
      position = `step ${index + 1} ${entry[0]}`;
      await runner.step(entry[0], entry[1] as JsonObject);
    }
  } catch (error) {
    // Whatever a scenario meets fails it alone.
    const name = isObject(scenario) ? String(scenario['name']) : '';
    const text = error instanceof ScenarioError ? error.message : String(error);
    console.log(`FAIL ${backend} ${name}: ${position}: ${text}`);
    counts.failed += 1;
  } finally {
    await runner.close();
  }
}

async function main(path: string): Promise<number> {
  const whole = JSON.parse(readFileSync(path, 'utf8')) as Json;
  try {
    only(whole, ['scenarios']);
  } catch (error) {
    console.error(`${path}: ${String(error)}`);
    return 2;
  }
  const backends = new Map<string, Counts>();
  for (const scenario of whole['scenarios'] as JsonObject[]) {
    const backend = String(scenario['backend']);
    const counts = backends.get(backend) ?? { executed: 0, steps: 0, checks: 0, failed: 0 };
    backends.set(backend, counts);
    await runScenario(scenario, backend, counts);
  }
  let failed = backends.size === 0;
  for (const [backend, counts] of backends) {
    failed ||= counts.failed > 0;
    console.log(
      `scenarios ${backend}: ${counts.executed} executed, ${counts.steps} steps,` +
        ` ${counts.checks} checks, ${counts.failed} failed`,
    );
  }
  return failed ? 1 : 0;
}

process.exitCode = await main(process.argv[2] ?? '');
