//! The subcommands `token` and `explain-token`.

use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::path::Path;
use std::time::SystemTime;

use kimberlite_engine::Grants;
use kimberlite_log::os;
use kimberlite_server::{
    ConfigText, ServerConfig, Tenants, TokenConfig, explain_token, new_token, parse_expiry,
    parse_role,
};
use kimberlite_wire::text::{MAX_TOKEN_FILE_BYTES, decode_token};
use kimberlite_wire::{Error, ErrorCode, Role};
use serde::Serialize;

use super::args::TokenArgs;
use super::{print, print_warnings};

/// Creates a token, prints it once, and prints its configuration entry or appends it to the file.
pub(crate) fn create(args: &TokenArgs) -> Result<(), Error> {
    let role = parse_role(&args.role)?;
    let tenants = Tenants::parse(&args.tenants)?;
    let token = if args.token_stdin { read_token()? } else { new_token()? };
    let mut entry = TokenConfig::new(&args.name, role, tenants, &token)?;
    entry.require_actor = args.require_actor;
    entry.check()?;
    let mut lines = to_toml(&entry)?;
    if args.allow_removal {
        if role != Role::Admin {
            return Err(Error::invalid("--allow-removal needs --role admin"));
        }
        lines += "allow_removal = true\n";
    }
    add_restrictions(args, &mut lines)?;
    let mut text = String::new();
    if !args.token_stdin {
        text += &format!("The token of {}, shown only once:\n\n{token}\n\n", args.name);
    }
    match &args.config {
        Some(file) => {
            append(file, &lines, |other| conflict(args, &token, other))?;
            let file = file.display();
            text += &format!("Added its hash to {file}. A running server reloads the file.\n");
        }
        None => text += &format!("Add this to the configuration file:\n\n{lines}"),
    }
    print(&text).map_err(|error| match &args.config {
        // Without the token, its hash is useless and blocks the name.
        Some(file) if !args.token_stdin => {
            let file = file.display();
            let remedy = "remove that last section and create the token again";
            let detail = format!("{}; its hash is already in {file}: {remedy}", error.detail);
            error.with_detail(detail)
        }
        _ => error,
    })
}

/// Prints what the token on standard input may do, and fails if it cannot connect.
pub(crate) fn explain(file: &Path, tenant_id: u64) -> Result<(), Error> {
    let (config, token) = (ServerConfig::from_file(file)?, read_token()?);
    if token.is_empty() {
        return Err(Error::invalid("standard input is empty; pass the token there"));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|e| Error::new(ErrorCode::Internal, e.to_string()))?;
    let explanation = runtime.block_on(explain_token(&config, &token, tenant_id))?;
    print(&explanation.text)?;
    explanation.rejection.map_or(Ok(()), Err)
}

/// Why the token cannot be added to a file that has this entry.
fn conflict(args: &TokenArgs, token: &str, other: &TokenConfig) -> Option<&'static str> {
    if other.name != args.name {
        None
    } else if !args.again && !other.hash.matches(token) {
        // One token in several entries is one holder with several roles.
        Some(
            "the log and _audit could not tell the holders apart; choose another name, or use \
             --again to give the same holder another token",
        )
    } else if other.grants.is_some() && args.grant.is_empty() {
        Some("the new one would lack its grants; repeat --grant, or remove that section first")
    } else if other.expires.is_some() && args.expires.is_none() {
        Some("only that one would expire; give --expires, or remove that section first")
    } else if other.require_actor && !args.require_actor && !other.hash.matches(token) {
        Some(
            "the new one would need no actor; repeat --require-actor, or remove that section first",
        )
    } else {
        None
    }
}

/// Adds the grants and the expiry to an entry, and validates it as a server would.
fn add_restrictions(args: &TokenArgs, lines: &mut String) -> Result<(), Error> {
    // The options are parsed first, because an error in the TOML would name a line of no file.
    if !args.grant.is_empty() {
        Grants::parse(&args.grant)?;
        *lines += &format!("grants = {}\n", toml::Value::from(args.grant.clone()));
    }
    if let Some(expires) = &args.expires {
        if parse_expiry(expires)? <= SystemTime::now() {
            return Err(Error::invalid("--expires is in the past"));
        }
        *lines += &format!("expires = {}\n", toml::Value::from(expires.as_str()));
    }
    let settings = ServerConfig::from_toml(lines)?;
    settings.check()?;
    print_warnings(&settings);
    Ok(())
}

/// Reads a token from standard input, as clients read it from a file.
fn read_token() -> Result<String, Error> {
    let unreadable =
        |why: String| Error::invalid(format!("cannot read the token from standard input: {why}"));
    let mut bytes = Vec::new();
    let mut input = std::io::stdin().take(MAX_TOKEN_FILE_BYTES as u64 + 1);
    if input.read_to_end(&mut bytes).map_err(|e| unreadable(e.to_string()))? > MAX_TOKEN_FILE_BYTES
    {
        return Err(unreadable(format!("it exceeds the limit of {MAX_TOKEN_FILE_BYTES} bytes")));
    }
    decode_token(&bytes).map_err(unreadable)
}

/// The entry as it is written in the configuration file.
fn to_toml(entry: &TokenConfig) -> Result<String, Error> {
    #[derive(Serialize)]
    struct Section<'a> {
        token: [&'a TokenConfig; 1],
    }
    toml::to_string(&Section { token: [entry] })
        .map_err(|e| Error::invalid(format!("cannot write the token's entry: {e}")))
}

/// Appends to a valid configuration, which must stay valid; creates the file readable only by its
/// owner. INVALID_ARGUMENT if an existing entry conflicts.
fn append(
    file: &Path,
    lines: &str,
    conflict: impl Fn(&TokenConfig) -> Option<&'static str>,
) -> Result<(), Error> {
    let name = file.display();
    let failed = |e: std::io::Error| Error::invalid(format!("{name}: {e}"));
    let before = match file.try_exists() {
        Ok(false) => ConfigText::default(),
        _ => ConfigText::read(file)?,
    };
    let invalid = |e: Error| Error::invalid(format!("{name}: {}", e.detail));
    let config = ServerConfig::from_toml(&before.text).map_err(invalid)?;
    if let Some((holder, why)) = config.tokens.iter().find_map(|t| Some((&t.name, conflict(t)?))) {
        let detail = format!("{name} already has a token named {holder:?}, and {why}");
        return Err(Error::invalid(detail));
    }
    let separator = match before.text.as_str() {
        "" => "# Options without a section, such as listen, must come before the first token.\n\n",
        text if text.ends_with('\n') => "\n",
        _ => "\n\n",
    };
    let added = format!("{separator}{lines}");
    ServerConfig::from_toml(&format!("{}{added}", before.text)).map_err(invalid)?;
    let mut options = OpenOptions::new();
    options.append(true).create(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    #[cfg(windows)]
    if !file.exists() {
        os::create_private_file(file).map_err(failed)?;
    }
    let mut out = options.open(file).map_err(failed)?;
    out.write_all(&before.encode(&added)).and_then(|()| os::sync_all(&out)).map_err(failed)
}
