//! Latencies, and figures about the machine and its processes.

use std::time::{Duration, Instant};

use crate::Failure;

/// Sorted latencies.
pub struct Latencies(Vec<Duration>);

impl From<Vec<Duration>> for Latencies {
    fn from(mut all: Vec<Duration>) -> Latencies {
        all.sort();
        Latencies(all)
    }
}

impl FromIterator<Latencies> for Latencies {
    fn from_iter<I: IntoIterator<Item = Latencies>>(parts: I) -> Latencies {
        parts.into_iter().flat_map(|part| part.0).collect::<Vec<_>>().into()
    }
}

impl Latencies {
    /// Runs `work` `count` times after a warm-up of a tenth, and records the durations.
    pub fn of<E>(count: usize, mut work: impl FnMut() -> Result<(), E>) -> Result<Latencies, E> {
        for _ in 0..count / 10 {
            work()?;
        }
        let mut all = Vec::with_capacity(count);
        for _ in 0..count {
            let start = Instant::now();
            work()?;
            all.push(start.elapsed());
        }
        Ok(all.into())
    }

    /// Collects durations given in microseconds.
    pub fn from_micros(all: &[f64]) -> Latencies {
        let durations = all.iter().map(|micros| Duration::from_secs_f64(micros / 1e6));
        durations.collect::<Vec<_>>().into()
    }

    /// A percentile in microseconds.
    pub fn micros(&self, percent: f64) -> f64 {
        let index = ((self.0.len() as f64 - 1.0) * percent / 100.0).round() as usize;
        self.0.get(index).map_or(0.0, |d| d.as_secs_f64() * 1e6)
    }
}

/// The machine's load average of the last minute, if it is known.
pub fn load() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().filter(|load| !load.is_empty()).unwrap_or("unknown").to_string()
}

/// The resident memory of a process in bytes.
pub fn resident_bytes(process: u32) -> Result<f64, Failure> {
    let path = format!("/proc/{process}/smaps_rollup");
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("Rss:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    Ok(kibibytes.ok_or_else(|| format!("{path} has no field Rss"))? * 1024.0)
}
