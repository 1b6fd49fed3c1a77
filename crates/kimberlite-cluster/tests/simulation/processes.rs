//! Runs each seed in a process of its own, because libraries keep random state in statics. The test
//! program starts itself for a batch of seeds, and that process forks for each of them.

use std::env;
use std::ops::Range;
use std::process::{Command, exit};
use std::sync::mpsc;
use std::time::Duration;

use crate::{encryption, move_stories, random, removal, run, stories, trace};

const BATCH: &str = "KIMBERLITE_SIMULATED_SEEDS";
const STORY: &str = "KIMBERLITE_SIMULATED_STORY";
const BATCH_SEEDS: u64 = if cfg!(target_os = "linux") { 20 } else { 1 };
/// Lines of a batch's output: before each seed, and after one that has passed.
const BEGINS: &str = "\n--- a run begins\n";
const PASSED: &str = "\n--- it has passed\n";
/// In real time. A task that never waits stops the simulated time.
const HANG_TIMEOUT: Duration = Duration::from_secs(300);

/// Each seed with what it has printed, as an error if it has failed. Without the name of a story,
/// the faults are random.
pub fn run_seeds(
    story: &str,
    seeds: Range<u64>,
) -> impl Iterator<Item = (u64, Result<String, String>)> {
    seeds.clone().step_by(BATCH_SEEDS as usize).flat_map(move |first| {
        let end = seeds.end.min(first.saturating_add(BATCH_SEEDS));
        let mut batch = Command::new(env::current_exe().unwrap());
        batch.args(["--exact", "processes::batch", "--ignored", "--nocapture", "--test-threads=1"]);
        let output = batch.env(STORY, story).env(BATCH, format!("{first} {end}")).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let results = printed.split(BEGINS).skip(1).map(|run| match run.split_once(PASSED) {
            Some((printed, _)) => Ok(printed.to_string()),
            None => Err(format!("{run}{}", String::from_utf8_lossy(&output.stderr))),
        });
        let results: Vec<_> = results.collect();
        assert_eq!(results.len() as u64, end - first, "{output:?}");
        (first..end).zip(results)
    })
}

#[test]
#[ignore = "the other tests run it in processes of their own"]
fn batch() {
    let Ok(batch) = env::var(BATCH) else { return };
    let (first, end) = batch.split_once(' ').unwrap();
    if let Ok(filter) = env::var("KIMBERLITE_TRACE") {
        trace::print(&filter);
    }
    // Runtimes would catch the panics of their tasks.
    std::panic::set_hook(Box::new(|panic| {
        println!("at {} ms: {panic}", trace::now());
        exit(1);
    }));
    // openraft's first histogram fills tables that take half as long as a run.
    let _ = base2histogram::Histogram::<()>::new();
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        print!("{BEGINS}");
        run_forked(seed);
    }
}

#[cfg(target_os = "linux")]
fn run_forked(seed: u64) {
    // SAFETY: this process runs one test, so no other thread holds a lock.
    match unsafe { libc::fork() } {
        0 => run_and_exit(seed),
        // SAFETY: the status may be null.
        child => assert!(child > 0 && unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) } > 0),
    }
}

#[cfg(not(target_os = "linux"))]
use run_and_exit as run_forked;

fn run_and_exit(seed: u64) -> ! {
    let (sender, summary) = mpsc::channel();
    let thread = std::thread::Builder::new().stack_size(16 << 20).spawn(move || {
        random::seed(seed);
        match stories::ALL.iter().find(|(name, _)| env::var(STORY).as_deref() == Ok(name)) {
            Some((_, story)) => stories::tell(*story),
            None if env::var(STORY).as_deref() == Ok(removal::REMOVAL) => removal::simulate(false),
            None if env::var(STORY).as_deref() == Ok(removal::JOIN) => removal::simulate(true),
            None if env::var(STORY).as_deref() == Ok(move_stories::MOVE) => {
                stories::tell(move_stories::a_move_survives_faults);
            }
            None => {
                let is_named = env::var(STORY).as_deref() == Ok(encryption::ENCRYPTED);
                if is_named || env::var_os("KIMBERLITE_ENCRYPT").is_some() {
                    encryption::enable();
                }
                crate::compression::choose();
                run::simulate();
            }
        }
        sender.send(trace::summary())
    });
    thread.unwrap();
    print!("{}{PASSED}", summary.recv_timeout(HANG_TIMEOUT).expect("the run hangs"));
    exit(0)
}
