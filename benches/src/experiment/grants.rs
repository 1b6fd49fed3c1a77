//! The part of `base` that compares a token with grants and an expiry with one that has neither.

use std::path::Path;
use std::process::Command;

use kimberlite_client::blocking::Client;

use crate::context::{self, BenchContext, config};
use crate::server::Server;
use crate::table::Table;
use crate::{Failure, work};

pub fn measure(context: &BenchContext, table: &mut Table) -> Result<(), Failure> {
    let (built, folder) = (&context.arguments.built, context.path("grants"));
    context::remove(&folder)?;
    std::fs::create_dir_all(&folder)?;
    let file = folder.join("server.toml");
    let token = add_token(built, &file)?;
    let server = Server::start(built, &folder, &["--config", &file.to_string_lossy()])?;
    let clients = [context.client(&server)?, Client::connect(config(&server).token(token))?];
    for round in context.rounds() {
        let stream = work::stream(&clients[0], &format!("ward/9/{round}"))?;
        let appends = |client: &Client| work::append_rate(client, stream, 64, 1, 64 * 50);
        let ratio = compare(context, &clients, appends)?;
        table.add("server: 64 appends in flight, with versus without grants", ratio, "×", "≥ 0.97");
        let ratio = compare(context, &clients, |client| work::read_rate(client, stream))?;
        table.add("server: sequential read, with versus without grants", ratio, "×", "≥ 0.97");
    }
    server.stop()
}

/// Creates a token with ten grants, of which only the last matches.
fn add_token(built: &Path, file: &Path) -> Result<String, Failure> {
    let output = Command::new(built.join("kimberlite-server"))
        .args(["token", "--name=ward", "--role=writer", "--tenants=1", "--expires=2999-01-01"])
        .args((0..10).map(|ward| format!("--grant=read,append:ward/{ward}/*")))
        .args(["--add", "--config"])
        .arg(file)
        .output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let token = printed.lines().find(|line| line.starts_with("kmb_"));
    Ok(token.ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())?.to_string())
}

/// The median ratio of the second client's rate to the first's. Short, alternating turns cancel the
/// disk's drift, which exceeds the difference.
fn compare(
    context: &BenchContext,
    clients: &[Client; 2],
    rate: impl Fn(&Client) -> Result<f64, kimberlite_client::Error>,
) -> Result<f64, Failure> {
    let mut ratios = Vec::new();
    for turn in 0..context.amount(41, 5) {
        let mut rates = [0.0; 2];
        for index in [turn % 2, 1 - turn % 2] {
            rates[index] = rate(&clients[index])?;
        }
        ratios.push(rates[1] / rates[0]);
    }
    ratios.sort_by(f64::total_cmp);
    Ok(ratios[ratios.len() / 2])
}
