//! Reads keys from a file or from the output of a command.

use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kimberlite_wire::Error;
use kimberlite_wire::secrets::mask_blocks;

use crate::errors::unavailable;
use crate::secret_text::SecretText;
use crate::shown_path::shown_path;
use crate::small_file::{self, Secret, TIMEOUT, in_background, timed_out};

const MAX_BYTES: usize = 64 << 10;

/// Where keys come from. `Display` and `Debug` omit a command's arguments, which may be secret.
#[derive(Clone, PartialEq, Eq)]
pub enum KeySource {
    /// A text file.
    File(PathBuf),
    /// A program that prints the keys, and its arguments. No shell is involved.
    Command(Vec<String>),
}

impl KeySource {
    /// The source that the settings `key_file` and `key_command` select; `None` if both are empty.
    pub fn from_settings(file: &Path, command: &[String]) -> Result<Option<KeySource>, Error> {
        match (file.as_os_str().is_empty(), command.is_empty()) {
            (true, true) => Ok(None),
            (false, true) => Ok(Some(KeySource::File(file.to_path_buf()))),
            (true, false) => Ok(Some(KeySource::Command(command.to_vec()))),
            (false, false) => {
                Err(Error::invalid("key_file and key_command are both set; remove one of them"))
            }
        }
    }

    /// Reads at most 64 KiB, and blocks for at most 30 seconds. Fails with KEY_UNAVAILABLE.
    pub fn read(&self) -> Result<SecretText, Error> {
        self.read_within(TIMEOUT)
    }

    fn read_within(&self, timeout: Duration) -> Result<SecretText, Error> {
        let read = match self {
            KeySource::File(path) => small_file::read_within(path, MAX_BYTES, timeout),
            KeySource::Command(command) => run(command, timeout),
        };
        let bytes = read.map_err(|why| unavailable(format!("cannot read {self}: {why}")))?;
        if bytes.len() == 32 && str::from_utf8(&bytes).is_err() {
            return Err(unavailable(format!("{self} has 32 binary bytes; encode them in base64")));
        }
        SecretText::decode(&bytes).map_err(|why| unavailable(format!("cannot read {self}: {why}")))
    }

    /// Rejects a key file inside `directory`, because every copy of the data would include it.
    pub fn check_outside(&self, directory: &Path) -> Result<(), Error> {
        match (self, directory.canonicalize()) {
            (KeySource::File(file), Ok(resolved))
                if file.canonicalize().is_ok_and(|file| file.starts_with(&resolved)) =>
            {
                Err(Error::invalid(format!(
                    "{self} is inside {}, so every copy of the data would include it; move it \
                     out of that directory",
                    directory.display()
                )))
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeySource::File(path) => write!(f, "the key file {}", shown_path(path)),
            KeySource::Command(command) => {
                let program = command.first().and_then(|first| first.split_whitespace().next());
                let program = shown_path(Path::new(program.unwrap_or_default()));
                write!(f, "the output of the key command `{program}`")
            }
        }
    }
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeySource({self})")
    }
}

fn read_limited(reader: impl Read) -> io::Result<Secret> {
    small_file::read_limited(reader, MAX_BYTES, MAX_BYTES)
}

fn run(command: &[String], timeout: Duration) -> io::Result<Secret> {
    let (program, arguments) =
        command.split_first().ok_or_else(|| io::Error::other("the command is empty"))?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| {
        let advice = match program.contains(' ') {
            true => "; no shell is involved, so give each argument as a separate string",
            false => "",
        };
        io::Error::other(format!("the program did not start: {error}{advice}"))
    })?;
    let output = collect(&mut child, timeout);
    // These fail only if the process has exited already.
    let _ = child.kill().and_then(|()| child.wait());
    output
}

fn collect(child: &mut Child, timeout: Duration) -> io::Result<Secret> {
    let started = Instant::now();
    let pipes = child.stdout.take().zip(child.stderr.take());
    let (stdout, mut stderr) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
    let output = in_background(move || read_limited(stdout))?;
    let messages = in_background(move || {
        let first = read_limited((&mut stderr).take(MAX_BYTES as u64));
        io::copy(&mut stderr, &mut io::sink()).and(first)
    })?;
    let output = output.recv_timeout(timeout).map_err(|_| timed_out(timeout))??;
    let status = loop {
        match child.try_wait()? {
            Some(status) => break status,
            None if started.elapsed() >= timeout => return Err(timed_out(timeout)),
            None => std::thread::sleep(Duration::from_millis(2)),
        }
    };
    if status.success() {
        return Ok(output);
    }
    let reason = match messages.recv_timeout(timeout.saturating_sub(started.elapsed())) {
        Ok(Ok(messages)) if !messages.is_empty() => format!(": {}", excerpt(&messages)),
        _ => String::new(),
    };
    Err(io::Error::other(format!("the program failed ({status}){reason}")))
}

/// A command's error output on one line, without words that could be keys or tokens. Long output
/// keeps both ends, because the reason may follow warnings or a stack trace.
fn excerpt(messages: &[u8]) -> String {
    const WORDS_PER_END: usize = 40;
    // Any encoding must leave the reason readable. NULs would split a secret into short words.
    let readable = SecretText::from(String::from_utf8_lossy(messages).replace('\0', ""));
    let text = SecretText::from(mask_blocks(&readable));
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|w| !w.is_empty());
    let shown: Vec<&str> =
        words.map(|word| if may_be_secret(word) { "[…]" } else { word }).collect();
    if shown.len() <= 2 * WORDS_PER_END {
        return shown.join(" ");
    }
    shown[..WORDS_PER_END].join(" ") + " […] " + &shown[shown.len() - WORDS_PER_END..].join(" ")
}

/// Long words are hidden unless they are spelled like the name of an error or a permission, as in
/// `InvalidCiphertextException` or `IAM_PERMISSION_DENIED`. Random text has digits and mixed case.
fn may_be_secret(word: &str) -> bool {
    let count = |test: fn(&u8) -> bool| word.bytes().filter(test).count();
    let (upper, lower) = (count(u8::is_ascii_uppercase), count(u8::is_ascii_lowercase));
    let punctuation = count(|byte| b"()[]{}'\"`.,:_/".contains(byte));
    let is_name = upper + lower + punctuation == word.len()
        && word.len() < 64
        && ((1..=lower / 3).contains(&upper) || (lower == 0 && word.contains('_')));
    word.len() >= 24 && !is_name
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::ErrorCode;

    use super::*;

    const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

    fn assert_fails(source: &KeySource, cause: &str) {
        let error = source.read().unwrap_err();
        assert_eq!(error.code, ErrorCode::KeyUnavailable);
        assert!(error.detail.contains(cause), "{error}");
        assert!(!format!("{error} {source:?}").contains(KEY), "{error}");
    }

    /// An unusable key file is reported with the cause and without the key.
    #[test]
    fn key_file_errors_name_the_cause() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("data.keys");
        let source = KeySource::File(path.clone());
        assert_fails(&source, "data.keys");
        assert_fails(&KeySource::File(directory.path().into()), "is a directory");
        assert_fails(&KeySource::File(KEY.into()), "looks like a key");
        std::fs::write(&path, [0x80; 32]).unwrap();
        assert_fails(&source, "base64");
        std::fs::write(&path, vec![b'#'; MAX_BYTES + 1]).unwrap();
        assert_fails(&source, "limit of 65536 bytes");
        std::fs::write(&path, vec![b'#'; MAX_BYTES]).unwrap();
        assert_eq!(source.read().unwrap().len(), MAX_BYTES);
        assert!(source.check_outside(&directory.path().join(".")).is_err());
        assert!(source.check_outside(&directory.path().join("data")).is_ok());
    }

    /// The errors of key management services keep their reasons, and lose what may be secret.
    #[test]
    fn excerpts_keep_the_reason() {
        for reason in [
            "An error occurred (KMSInvalidStateException) when calling the Decrypt operation",
            "PERMISSION_DENIED: Permission 'cloudkms.cryptoKeyVersions.useToDecrypt' denied",
            "reason: ACCESS_TOKEN_SCOPE_INSUFFICIENT",
            "Action: 'Microsoft.KeyVault/vaults/secrets/getSecret/action'",
        ] {
            assert_eq!(excerpt(reason.as_bytes()), reason);
            let long = excerpt(("warning\n".repeat(500) + reason).as_bytes());
            assert!(long.ends_with(reason) && long.len() < 1_000, "{long}");
        }
        for secret in
            [KEY, &"ab".repeat(32), "hvs.qWxZrTnBvKpLmJhGfDsAyUiO", "correct_horse_battery_staple"]
        {
            assert_eq!(excerpt(format!("bad '{secret}'").as_bytes()), "bad […]");
        }
    }

    /// A command's output counts only if it succeeds within the limits of time and size.
    #[cfg(unix)]
    #[test]
    fn key_commands_are_bounded() {
        let shell = |script: &str| KeySource::Command(["sh", "-c", script].map(From::from).into());
        let verbose = shell("yes | head -c 300000 >&2; cat; echo key");
        assert_eq!(verbose.read().unwrap().as_str(), "key\n");
        assert_fails(&shell(&format!("echo {KEY}; echo denied {KEY} >&2; exit 3")), "3): denied");
        assert_fails(&shell("exec yes"), "limit of 65536 bytes");
        assert_fails(&KeySource::Command(vec![format!("echo {KEY}")]), "separate string");
        assert_fails(&KeySource::Command(Vec::new()), "is empty");
        for script in ["exec sleep 600", "exec sleep 600 >&-"] {
            let error = shell(script).read_within(Duration::from_millis(50)).unwrap_err();
            assert!(error.detail.contains("not complete after 50ms"), "{error}");
        }
    }
}
