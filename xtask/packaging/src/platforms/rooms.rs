//! Clean rooms: systems that have nothing of ours and no compiler, in which packages are tried.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use xtask::needs::{Toolchain, need};
use xtask::process::{self, cmd, exists, target, words};
use xtask::{cross, files, wine};

use super::musl_python;
use super::systems::{self, EMULATOR_INSIDE, RoomKind, Runtimes};

/// The file in a room's folder that takes the output of a runtime under Wine.
const PRINTED: &str = "printed.txt";
/// Emulators start a virtual machine slowly.
const TIMEOUT: Duration = Duration::from_secs(180);

pub const NEEDS: Toolchain = &[
    need("debootstrap", "debootstrap", || exists("debootstrap")),
    need("an emulator of arm64", "qemu-user-static", || exists(cross::EMULATOR[0])),
    need("a C compiler for musl", "musl-tools", || exists(musl_python::COMPILER)),
    need("make", "make", || exists("make")),
    need("pkg-config", "pkg-config", || exists("pkg-config")),
    need("xz", "xz-utils", || exists("xz")),
    need("curl", "curl", || exists("curl")),
];

pub struct Room {
    pub kind: RoomKind,
    /// The working folder of its programs, which is empty at first.
    pub folder: PathBuf,
    pub runtimes: Runtimes,
    /// What is kept between runs.
    system: PathBuf,
    root: PathBuf,
}

impl Room {
    /// Makes the room's system where it is missing, or was made by other instructions.
    pub fn open(root: &Path, kind: RoomKind) -> Result<Room, String> {
        let system = target(root).join("rooms").join(format!("{kind:?}").to_lowercase());
        let instructions = concat!(include_str!("systems.rs"), include_str!("musl_python.rs"));
        if !files::read(&system.join("ready")).is_ok_and(|made_by| made_by == instructions) {
            println!("making {}", system.display());
            systems::build(root, kind, &system)?;
            files::write(&system.join("ready"), instructions)?;
        }
        let runtimes = systems::runtimes(kind, &system);
        let folder = files::fresh(system.join("work"))?;
        Ok(Room { kind, folder, runtimes, system, root: root.into() })
    }

    /// One of the room's runtimes.
    pub fn runtime(&self, program: &Path) -> Result<Command, String> {
        if self.kind != RoomKind::Wine {
            return self.command(program);
        }
        let mut shell = self.command(wine::SHELL)?;
        shell.args(["/c", &wine::path_inside(program)]);
        Ok(shell)
    }

    /// Runs a command of this room; returns whether it succeeded, and what it printed.
    pub fn run(&self, command: &mut Command) -> Result<(bool, String), String> {
        // Python and Node refuse the handles that Wine makes of this system's pipes and files.
        let is_redirected = command.get_args().next().is_some_and(|first| first == wine::SHELL);
        if is_redirected {
            // The shell succeeds without running anything if the last run's file is still open.
            let _ = std::fs::remove_file(self.folder.join(PRINTED));
            command.args([&format!(">{PRINTED}"), "2>&1"]);
        }
        let mut printed = String::new();
        let succeeded = process::lines(command, TIMEOUT, |line| printed += &format!("{line}\n"))?;
        if is_redirected {
            printed += &String::from_utf8_lossy(&files::read_bytes(&self.folder.join(PRINTED))?);
        }
        Ok((succeeded, printed))
    }

    /// A program in the room. Paths are relative to its working folder.
    pub fn command(&self, program: impl AsRef<Path>) -> Result<Command, String> {
        let (program, system) = (program.as_ref(), &self.system);
        let mut command = match self.kind {
            RoomKind::Debian | RoomKind::Musl => self.enter(&[program]),
            RoomKind::Arm64 | RoomKind::Arm64Musl => {
                self.enter(&[Path::new(EMULATOR_INSIDE), program])
            }
            RoomKind::Glibc => {
                let libraries = system.join("x86_64-conda-linux-gnu/sysroot/lib64");
                let loader = libraries.join("ld-linux-x86-64.so.2");
                cmd!("{loader} --inhibit-cache --library-path {libraries} {program}")
            }
            RoomKind::Wine => wine::command(&self.root, program)?,
        };
        for name in ["LD_LIBRARY_PATH", "PYTHONPATH", "KIMBERLITE_LIBRARY", "KIMBERLITE_NODE_ADDON"]
        {
            command.env_remove(name);
        }
        command.current_dir(&self.folder);
        Ok(command)
    }

    /// A command to which the room's system is all there is. Only root can run it.
    fn enter(&self, words: &[&Path]) -> Command {
        let system = &self.system;
        // Its /proc is gone with the process.
        let enter = words!("--mount-proc=/proc --root={system} --wd=/work");
        let mut command = cmd!("unshare {enter...} {words...}");
        // One by one, because a copy of a command cannot know of `env_clear`.
        for (name, _) in std::env::vars_os() {
            command.env_remove(name);
        }
        command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", "/root");
        command
    }
}
