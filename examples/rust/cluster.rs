//! Connects to a cluster. The client finds the leader and follows it through failovers.
//!
//!     cargo run -p kimberlite --example cluster -- TOKEN CA_FILE ADDRESS...

use kimberlite::blocking::Client;
use kimberlite::{ClientOptions, Config, Error};

/// Returns the number of streams.
pub fn run(members: &[String], token: &str, ca_file: &str) -> Result<usize, Error> {
    // cut-begin connect
    // members: "tls://db1.internal:5432", "tls://db2.internal:5432", "tls://db3.internal:5432"
    let options = ClientOptions { tls_ca_file: ca_file.into(), ..ClientOptions::default() };
    let client = Client::connect(Config::new(members).tenant(1).token(token).options(options))?;
    // cut-end
    Ok(client.list_streams()?.len())
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Error> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, token, ca_file, members @ ..] = &arguments[..] else {
        return Err(Error::invalid("usage: cluster TOKEN CA_FILE ADDRESS..."));
    };
    println!("{} streams", run(members, token, ca_file)?);
    Ok(())
}
