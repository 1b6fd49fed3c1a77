//! The CPU time and file accesses of processes.

use std::time::Duration;

use crate::Failure;

/// Measures a process and its current children, including threads that exit meanwhile.
pub struct CpuTimer(Vec<(u32, Duration)>);

impl CpuTimer {
    pub fn start(pid: u32) -> Result<CpuTimer, Failure> {
        CpuTimer::start_all(&[pid])
    }

    /// Measures the sum over several processes and their children.
    pub fn start_all(pids: &[u32]) -> Result<CpuTimer, Failure> {
        let entries = std::fs::read_dir("/proc")?;
        let all = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let is_child = |other: &u32| parent(*other).is_some_and(|pid| pids.contains(&pid));
        let children: Vec<u32> = all.filter(is_child).collect();
        let mut started = Vec::new();
        for &pid in pids {
            started.push((pid, cpu_time(pid).ok_or("a measured process has exited")?));
        }
        started.extend(children.into_iter().filter_map(|child| Some((child, cpu_time(child)?))));
        Ok(CpuTimer(started))
    }

    /// The sum of an [`io_counter`] over its processes.
    pub fn io(&self, counter: &str) -> u64 {
        self.0.iter().map(|(pid, _)| io_counter(*pid, counter)).sum()
    }

    pub fn elapsed(&self) -> Duration {
        self.0.iter().filter_map(|(pid, start)| cpu_time(*pid)?.checked_sub(*start)).sum()
    }
}

/// Waits until a process uses less than 5 % of a core for a second.
pub fn wait_until_idle(pid: u32) -> Result<(), Failure> {
    for _ in 0..120 {
        let timer = CpuTimer::start(pid)?;
        std::thread::sleep(Duration::from_secs(1));
        if timer.elapsed() < Duration::from_millis(50) {
            return Ok(());
        }
    }
    Err("the server is still busy two minutes after loading".into())
}

/// A counter of /proc/PID/io, such as `syscr`; 0 if it is not available.
pub fn io_counter(pid: u32, counter: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    let value = text.lines().find_map(|line| line.strip_prefix(counter)?.strip_prefix(": "));
    value.and_then(|value| value.parse().ok()).unwrap_or(0)
}

fn parent(pid: u32) -> Option<u32> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
}

/// The CPU time of a process since its start.
pub fn cpu_time(pid: u32) -> Option<Duration> {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: both pointers are valid for writing.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid.cast_signed(), &mut clock) == 0
            && libc::clock_gettime(clock, &mut time) == 0
    };
    is_read.then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}
