//! Tests in a real terminal: the shell, progress bars, colours, and hostile data.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Instant;

use kimberlite_testbed::TIMEOUT;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::common::{BINARY, Home, ndjson};

const PROMPT: &str = "kimberlite> ";

/// A command whose keyboard and screen are controlled by the test.
struct Terminal {
    child: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    /// Output since the last match.
    seen: String,
    /// The complete output.
    all: String,
}

impl Terminal {
    fn start(home: &Home, args: &[&str]) -> Terminal {
        Terminal::start_with(home, args, &[])
    }

    fn start_with(home: &Home, args: &[&str], variables: &[(&str, &str)]) -> Terminal {
        Terminal::start_wide(home, args, variables, 120)
    }

    fn start_wide(
        home: &Home,
        args: &[&str],
        variables: &[(&str, &str)],
        columns: u16,
    ) -> Terminal {
        let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("a terminal");
        grantpt(&master).expect("granted");
        unlockpt(&master).expect("unlocked");
        let size = Winsize { ws_row: 40, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&master, size).expect("sized");
        let name = ptsname(&master, Vec::new()).expect("a name").into_string().expect("text");
        let slave = || Stdio::from(File::options().read(true).write(true).open(&name).expect("it"));
        // It becomes the command's controlling terminal, so that Ctrl-C is sent as a signal.
        let mut command = Command::new("setsid");
        command.args(["--ctty", "--wait", BINARY]).args(args);
        home.environment(&mut command);
        command.env("TERM", "xterm").envs(variables.iter().copied());
        command.stdin(slave()).stdout(slave()).stderr(slave());
        let child = command.spawn().expect("setsid of util-linux");
        drop(command);
        let keyboard = File::from(master);
        let mut reading = keyboard.try_clone().expect("a handle");
        let (sender, screen) = channel();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            // It fails once the other side is closed.
            while let Ok(count @ 1..) = reading.read(&mut buffer) {
                if sender.send(buffer[..count].to_vec()).is_err() {
                    return;
                }
            }
        });
        Terminal { child, keyboard, screen, seen: String::new(), all: String::new() }
    }

    fn keys(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).expect("the terminal takes keys");
    }

    /// Waits until a text is shown, and returns the output before it.
    fn expect(&mut self, text: &str) -> String {
        let start = Instant::now();
        loop {
            if let Some(at) = self.seen.find(text) {
                let before = self.seen[..at].to_string();
                self.seen.drain(..at + text.len());
                return before;
            }
            match self.screen.recv_timeout(TIMEOUT.saturating_sub(start.elapsed())) {
                Ok(bytes) => self.add(&bytes),
                Err(e) => panic!("{text:?} was not shown ({e}); all: {:?}", self.all),
            }
        }
    }

    fn add(&mut self, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        self.seen.push_str(&text);
        self.all.push_str(&text);
    }

    /// Waits until the command ends; returns the exit code and the complete output.
    fn finish(mut self) -> (Option<i32>, String) {
        let start = Instant::now();
        loop {
            match self.screen.recv_timeout(TIMEOUT.saturating_sub(start.elapsed())) {
                Ok(bytes) => self.add(&bytes),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(e) => panic!("it did not end ({e}); all: {:?}", self.all),
            }
        }
        let status = self.child.wait().expect("it ends");
        (status.code(), std::mem::take(&mut self.all))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // It is only still running if a test failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn home() -> Home {
    let home = Home::new();
    home.ok(&["append", "visits", "--create", "non-phi", "check-up", "esc\x1b]0;title\x07"]);
    home
}

/// Statements can span several lines; the shell continues after errors. Ctrl-C cancels the line,
/// Ctrl-D exits successfully.
#[test]
fn the_shell_runs_statements() {
    let home = home();
    let mut shell = Terminal::start(&home, &["query"]);
    shell.expect(PROMPT);
    shell.keys("SELECT id, text FROM visits WHERE id = 0;\r");
    shell.expect("check-up");
    shell.expect("(1 row)");
    shell.expect(PROMPT);
    shell.keys("SELECT count(*) + 40\r");
    shell.keys("AS many FROM\r");
    shell.keys("visits;\r");
    shell.expect("42");
    shell.expect(PROMPT);
    shell.keys("SELEC 1;\r");
    shell.expect("QUERY_SYNTAX");
    shell.expect(PROMPT);
    shell.keys("SELECT 'never run'\x03");
    shell.expect(PROMPT);
    shell.keys("SELECT 70 + 7;\r");
    shell.expect("77");
    shell.expect(PROMPT);
    shell.keys("\x04");
    let (code, all) = shell.finish();
    assert_eq!(code, Some(0), "{all}");
    assert!(!all.contains("never run\r\n-"), "{all}");
}

/// Statements that are typed ahead or pasted all run in order, with commands between them; the
/// prompt shows incomplete ones.
#[test]
fn the_shell_runs_everything_pasted() {
    let home = home();
    let mut shell = Terminal::start(&home, &["query"]);
    shell.expect(PROMPT);
    shell.keys("SELECT 70 + 7;\rSELECT 80 + 8;\rSELECT\r90 + 9;\r");
    for shown in ["77", "88", "...> ", "99"] {
        shell.expect(shown);
    }
    shell.expect(PROMPT);
    shell.keys("\x1b[200~.format csv\nSELECT 1 AS a,\n2 AS b;\nSELECT 3 AS c;\x1b[201~\r");
    shell.expect("a,b");
    shell.expect("1,2");
    shell.expect("c\r\n3");
    shell.expect(PROMPT);
    shell.keys("SELECT 'not\r");
    shell.expect("...> ");
    shell.keys("\x03");
    shell.expect(PROMPT);
    shell.keys("\x04");
    assert_eq!(shell.finish().0, Some(0));
}

/// The output without escape sequences, split into lines and redraws.
fn shown_lines(all: &str) -> Vec<String> {
    let mut text = String::new();
    let mut rest = all;
    while let Some(at) = rest.find('\x1b') {
        text.push_str(&rest[..at]);
        let after = rest[at + 1..].trim_start_matches(|c: char| !c.is_ascii_alphabetic());
        rest = after.get(1..).unwrap_or("");
    }
    text.push_str(rest);
    text.split(['\r', '\n']).map(str::to_string).collect()
}

/// Tables, progress bars and help fit into 80 columns.
#[test] // slow
fn eighty_columns_are_enough() {
    use unicode_width::UnicodeWidthStr;
    let home = home();
    home.ok(&["append", "visits", &"wörter ".repeat(60), &"中文".repeat(80)]);
    home.write("in.ndjson", ndjson(0..20_000));
    let many = (0..30).map(|n| format!("'text {n}' AS column_{n}")).collect::<Vec<_>>().join(", ");
    let many = format!("SELECT {many}");
    let mut all: Vec<Vec<&str>> = vec![
        vec!["query", "SELECT id, timestamp, text, data, text AS again FROM visits"],
        vec!["query", &many],
        vec!["streams", "list"],
        vec!["streams", "info", "visits"],
        vec!["verify"],
        vec!["import", "s", "in.ndjson", "--create", "non-phi"],
        vec!["export", "s", "-o", "out.ndjson"],
        vec!["import", "s", "in.ndjson", "--dry-run"],
        vec!["--help"],
        vec!["streams", "create", "--help"],
    ];
    let commands = ["dev", "append", "read", "tail", "query", "streams", "verify", "import"];
    all.extend(commands.map(|command| vec![command, "--help"]));
    all.extend(["export", "bench", "completions", "man"].map(|command| vec![command, "--help"]));
    for args in all {
        let (code, all) = Terminal::start_wide(&home, &args, &[], 80).finish();
        assert_eq!(code, Some(0), "{args:?}: {all}");
        for line in shown_lines(&all) {
            assert!(line.width() <= 80, "{args:?}: {line:?}");
        }
    }
}

/// Tab completes keywords in the typed case, streams, columns and commands.
#[test]
fn the_shell_completes() {
    let home = home();
    let mut shell = Terminal::start(&home, &["query"]);
    shell.expect(PROMPT);
    shell.keys("sele\t 70 + 7 as seventy, tex\t fro\t vis\t where id = 0;\r");
    shell.expect("seventy");
    shell.expect("77");
    shell.expect("check-up");
    shell.expect(PROMPT);
    shell.keys(".str\t\r");
    shell.expect("data_class");
    shell.expect(PROMPT);
    shell.keys(".schema vis\t\r");
    shell.expect("timestamp_ns");
    shell.expect(PROMPT);
    shell.keys(".quit\r");
    assert_eq!(shell.finish().0, Some(0));
}

/// The arrow key recalls previous lines, even in a new shell, from a file that only its owner can
/// read; lines starting with a space are not saved.
#[test]
fn the_shell_remembers() {
    use std::os::unix::fs::PermissionsExt;
    let home = home();
    for _ in 0..2 {
        let mut shell = Terminal::start(&home, &["query"]);
        shell.expect(PROMPT);
        shell.keys("SELECT 70 + 7;\r");
        shell.expect("77");
        shell.expect(PROMPT);
        shell.keys(" SELECT 'secret';\r");
        shell.expect("(1 row)");
        shell.expect(PROMPT);
        shell.keys("\x04");
        assert_eq!(shell.finish().0, Some(0));
        let mut shell = Terminal::start(&home, &["query"]);
        shell.expect(PROMPT);
        shell.keys("\x1b[A\r");
        shell.expect("77");
        shell.expect(PROMPT);
        shell.keys("\x04");
        assert_eq!(shell.finish().0, Some(0));
    }
    let file = home.path(".local/state/kimberlite/history");
    let text = std::fs::read_to_string(&file).expect("the history");
    assert!(text.contains("70 + 7") && !text.contains("secret"), "{text}");
    let mode = std::fs::metadata(&file).expect("the history").permissions().mode();
    assert_eq!(mode & 0o077, 0, "{mode:o}");
}

/// The shell's own commands: format, time, timing, help; errors name an unknown one.
#[test]
fn the_shells_commands() {
    let home = home();
    let mut shell = Terminal::start(&home, &["query"]);
    for (keys, shown) in [
        (".help\r", ".schema NAME"),
        (".format csv\r", PROMPT),
        ("SELECT 1 AS a, 2 AS b;\r", "a,b"),
        (".format arrow\r", "table, json, ndjson, csv, excel or excel-comma"),
        (".at time 2001-01-01\r", PROMPT),
        ("SELECT 'n' || count(*) FROM visits;\r", "did not exist yet"),
        (".at now\r", PROMPT),
        ("SELECT 'n' || count(*) FROM visits;\r", "n2"),
        (".at noon\r", ".at position NUMBER"),
        (".timing\r", "timing is on"),
        ("SELECT 1;\r", " ms)"),
        (".nonsense\r", "is not a command"),
    ] {
        shell.expect(PROMPT);
        shell.keys(keys);
        if shown != PROMPT {
            shell.expect(shown);
        }
    }
    shell.expect(PROMPT);
    shell.keys("quit\r");
    assert_eq!(shell.finish().0, Some(0));
}

/// Ctrl-C stops a running statement but not the shell; SIGTERM ends the shell and restores the
/// terminal.
#[test]
fn the_shell_stops_statements() {
    let home = home();
    let mut shell = Terminal::start(&home, &["query"]);
    shell.expect(PROMPT);
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                   SELECT count(*) FROM n;\r";
    shell.keys(endless);
    // This sequence follows the echoed line end: the editor has returned, and the statement runs.
    shell.expect("\x1b[?2004l");
    shell.keys("\x03");
    shell.expect("stopped");
    shell.expect(PROMPT);
    shell.keys("SELECT 70 + 7;\r");
    shell.expect("77");
    shell.expect(PROMPT);
    // The process is the command itself, or setsid, which waits for it.
    let pid = i32::try_from(shell.child.id()).ok().and_then(rustix::process::Pid::from_raw);
    let pid = pid.expect("a process id");
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("it is there");
    assert_eq!(shell.finish().0, Some(143));
}

/// Escape sequences in data never reach a terminal, except with --raw.
#[test]
fn data_cannot_take_the_terminal_over() {
    let home = home();
    for args in [
        &["read", "visits"][..],
        &["read", "visits", "--format", "lines"],
        &["read", "visits", "--format", "json"],
        &["tail", "visits"],
        &["query", "SELECT text FROM visits"],
        &["query", "SELECT data FROM visits", "-f", "csv"],
        &["query", "SELECT text AS \"a\x1b]0;b\" FROM visits", "-f", "ndjson"],
    ] {
        let (code, all) = Terminal::start(&home, args).finish();
        assert_eq!(code, Some(0), "{args:?}: {all:?}");
        assert!(all.contains("title") && !all.contains("\x1b]0;"), "{args:?}: {all:?}");
    }
    for args in [
        &["read", "visits", "--raw"][..],
        &["read", "visits", "--format", "raw"],
        &["query", "SELECT text FROM visits", "--raw"],
    ] {
        let (_, all) = Terminal::start(&home, args).finish();
        assert!(all.contains("\x1b]0;title"), "{args:?}: {all:?}");
    }
}

/// Colours are only used on terminals that support and allow them.
#[test]
fn colours() {
    let home = home();
    let table = ["query", "SELECT text FROM visits"];
    let all =
        |variables: &[(&str, &str)]| Terminal::start_with(&home, &table, variables).finish().1;
    assert!(all(&[]).contains("\x1b[1m"));
    assert!(!all(&[("NO_COLOR", "1")]).contains('\x1b'));
    assert!(!all(&[("TERM", "dumb")]).contains('\x1b'));
    let error = Terminal::start_with(&home, &["read", "none"], &[]).finish();
    assert!(error.0 == Some(3) && error.1.contains("\x1b[1;31m"), "{error:?}");
    let error = Terminal::start_with(&home, &["read", "none"], &[("NO_COLOR", "1")]).finish();
    assert!(!error.1.contains('\x1b'), "{error:?}");
}

/// Imports and exports show their progress until the end.
#[test]
fn progress_bars() {
    let home = home();
    home.write("in.ndjson", ndjson(0..2_000));
    let args = ["import", "s", "in.ndjson", "--create", "non-phi", "--batch", "100"];
    let (code, all) = Terminal::start(&home, &args).finish();
    assert!(code == Some(0) && all.contains("import [") && all.contains("===="), "{all:?}");
    let (code, all) = Terminal::start(&home, &["export", "s", "-o", "out.ndjson"]).finish();
    assert!(code == Some(0) && all.contains("2,000/2,000 events"), "{all:?}");
}

/// Events typed into a terminal are appended at Ctrl-D; binary files are not written to one.
#[test]
fn typing_events() {
    let home = home();
    let mut append = Terminal::start(&home, &["append", "visits"]);
    append.expect("Ctrl-D ends");
    append.keys("typed\n\x04");
    append.expect("appended 1 event at offset 2");
    assert_eq!(append.finish().0, Some(0));
    let arrow = Terminal::start(&home, &["query", "SELECT 1", "--format", "arrow"]).finish();
    assert!(arrow.0 == Some(2) && arrow.1.contains("--output"), "{arrow:?}");
    for [command, argument] in [["query", "SELECT 1"], ["export", "visits"], ["holds", "list"]] {
        let (code, text) = Terminal::start(&home, &[command, argument, "-f", "parquet"]).finish();
        assert!(code == Some(2) && text.contains("parquet needs a file or a pipe"), "{text}");
    }
}

/// Ctrl-C ends a command that follows a stream, as a signal.
#[test]
fn ctrl_c_ends_tail() {
    let home = home();
    let mut tail = Terminal::start(&home, &["tail", "-f", "visits"]);
    tail.expect("check-up");
    tail.keys("\x03");
    assert_eq!(tail.finish().0, Some(130));
}

/// `erase` shows its dry run, and proceeds only if the user agrees.
#[test]
fn an_erasure_is_confirmed() {
    let home = Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() };
    home.ok(&["append", "s", "event", "--create", "phi"]);
    for (keys, code, left) in [("\r", 1, "event\n"), ("y\r", 0, "\n")] {
        let mut terminal = Terminal::start(&home, &["erase", "--stream", "s", "--reference", "r"]);
        terminal.expect("erase s: offset 0");
        terminal.expect("[y/N]");
        terminal.keys(keys);
        assert_eq!(terminal.finish().0, Some(code));
        assert_eq!(home.ok(&["read", "s", "-f", "lines"]), left);
    }
}
