//! The part of `base` that compares a token with grants and an expiry with one that has neither.

use std::path::Path;
use std::process::Command;

use kimberlite_client::blocking::Client;

use crate::context::{self, BenchContext, config};
use crate::figures::median;
use crate::server::{Server, TOKEN};
use crate::table::Table;
use crate::{Failure, work};

pub fn measure(context: &BenchContext, table: &mut Table) -> Result<(), Failure> {
    let (built, folder) = (&context.arguments.built, context.path("grants"));
    context::remove(&folder)?;
    std::fs::create_dir_all(&folder)?;
    let file = folder.join("server.toml");
    // With more threads, the two clients get different ones, which matters more than their tokens.
    std::fs::write(&file, "io_threads = 1\n")?;
    let token = add_token(built, &file)?;
    let server = Server::start(built, &folder, &["--config", &file.to_string_lossy()])?;
    let comparisons =
        [("with versus without grants", token.as_str()), ("control without grants", TOKEN)];
    for round in context.rounds() {
        for (index, (label, token)) in comparisons.into_iter().enumerate() {
            let stream =
                work::stream(&context.client(&server)?, &format!("ward/9/{round}/{index}"))?;
            let appends = |client: &Client| work::append_rate(client, stream, 64, 1, 64 * 50);
            let ratio = compare(context, &server, token, appends)?;
            table.add(format!("server: 64 appends in flight, {label}"), ratio, "×");
            let ratio = compare(context, &server, token, |client| work::read_rate(client, stream))?;
            table.add(format!("server: sequential read, {label}"), ratio, "×");
        }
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

/// The ratio of the rate with `token` to the rate with the unrestricted one. Short, alternating
/// turns cancel the disk's drift, which exceeds the difference. The order of connecting decides
/// which of the library's threads serves a client, so the result is the geometric mean of the
/// medians for both orders.
fn compare(
    context: &BenchContext,
    server: &Server,
    token: &str,
    rate: impl Fn(&Client) -> Result<f64, kimberlite_client::Error>,
) -> Result<f64, Failure> {
    let mut product: f64 = 1.0;
    for measured in [0, 1] {
        let token_of = |index| if index == measured { token } else { TOKEN };
        let connect = |index| Client::connect(config(server).token(token_of(index)));
        let (clients, mut ratios) = ([connect(0)?, connect(1)?], Vec::new());
        for turn in 0..context.amount(31, 3) {
            let mut rates = [0.0; 2];
            for index in [turn % 2, 1 - turn % 2] {
                rates[index] = rate(&clients[index])?;
            }
            ratios.push(rates[measured] / rates[1 - measured]);
        }
        product *= median(ratios);
    }
    Ok(product.sqrt())
}
