//! Requests cosignatures from witnesses over HTTP (c2sp.org/tlog-witness).

use std::error::Error as _;
use std::time::Duration;

use kimberlite::{CallOptions, Client};
use kimberlite_proof::{Checkpoint, PublicKey, witness};
use reqwest::{StatusCode, Url};

use crate::failure::{CliResult, Failure, exit};
use crate::proof_files::witness_keys;

/// The first request learns the witness's size, which another signer may then advance.
const MAX_ATTEMPTS: usize = 4;

/// The witnesses to ask.
#[derive(Debug, clap::Args)]
pub(crate) struct WitnessOptions {
    /// Adds the cosignature of the witness at this URL, which receives only the signed checkpoint
    /// and hashes; may be repeated
    #[arg(long, value_name = "URL", requires = "witness_key")]
    witness: Vec<String>,

    /// The public key of each --witness, in the same order, or a file that contains it
    #[arg(long, value_name = "KEY", requires = "witness")]
    witness_key: Vec<String>,
}

impl WitnessOptions {
    /// Validates the options without contacting a witness.
    pub(crate) fn witnesses(&self, timeout_ms: u64) -> CliResult<Vec<Witness>> {
        let keys = self.witness_key.iter().map(|value| witness_keys(value));
        let keys = keys.collect::<CliResult<Vec<_>>>()?.concat();
        if keys.len() != self.witness.len() {
            return Err(Failure::usage("each --witness needs exactly one --witness-key"));
        }
        self.witness.iter().zip(keys).map(|(url, key)| Witness::new(url, key, timeout_ms)).collect()
    }
}

pub(crate) struct Witness {
    endpoint: Url,
    key: PublicKey,
    http: reqwest::Client,
}

impl Witness {
    fn new(url: &str, key: PublicKey, timeout_ms: u64) -> CliResult<Witness> {
        let mut endpoint = Url::parse(url)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"))
            .ok_or_else(|| Failure::usage("--witness must be an http:// or https:// URL"))?;
        let prefix = endpoint.path().trim_end_matches('/').trim_end_matches("/add-checkpoint");
        endpoint.set_path(&format!("{prefix}/add-checkpoint"));
        // This fails only if a provider is already installed.
        #[expect(deprecated, reason = "aws-lc, the alternative, is larger and harder to build")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let mut http = reqwest::Client::builder()
            .timeout(Duration::from_millis(timeout_ms))
            .redirect(reqwest::redirect::Policy::none());
        if endpoint.scheme() == "http" {
            // Plain HTTP must work on a system without CA certificates.
            http = http.tls_certs_only([]);
        }
        Ok(Witness { endpoint, key, http: http.build().map_err(request_failed)? })
    }

    /// Returns a verified signature line to append to the signed checkpoint.
    pub(crate) async fn cosign(&self, client: &Client, signed: &str) -> CliResult<String> {
        let line = self.add_checkpoint(client, signed).await;
        line.map_err(|failure| failure.during(format!("witness {}", self.key.name())))
    }

    async fn add_checkpoint(&self, client: &Client, signed: &str) -> CliResult<String> {
        let checkpoint = Checkpoint::parse_unverified(signed)?;
        let (mut old_size, mut proof) = (0, Vec::new());
        for _ in 0..MAX_ATTEMPTS {
            let (status, body) = self.post(witness::request(old_size, &proof, signed)).await?;
            old_size = match (status, witness::conflict_size(&body)) {
                (StatusCode::OK, _) => return Ok(witness::cosignature(signed, &body, &self.key)?),
                (StatusCode::CONFLICT, Some(size)) if size != old_size => size,
                _ => return Err(rejected(status, &checkpoint)),
            };
            let (core, call) = (client.as_core(), CallOptions::default());
            if old_size > checkpoint.size {
                let size = core.ledger_size(&call).await?;
                if size >= old_size {
                    break;
                }
                let message = format!(
                    "it has seen {old_size} ledger records, but the database has {size}; the \
                     history was rolled back"
                );
                return Err(Failure::new(exit::NOT_VERIFIED, message));
            }
            proof = core.consistency_proof(old_size, checkpoint.size, &call).await?;
        }
        Err(Failure::new(exit::UNAVAILABLE, "another signer submitted a newer checkpoint")
            .hint("try again"))
    }

    async fn post(&self, body: String) -> CliResult<(StatusCode, String)> {
        let request = self.http.post(self.endpoint.clone()).body(body);
        let mut response = request.send().await.map_err(request_failed)?;
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(request_failed)? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() > witness::MAX_RESPONSE_BYTES {
                let limit = witness::MAX_RESPONSE_BYTES;
                return Err(Failure::failed(format!("its response exceeds {limit} bytes")));
            }
        }
        Ok((response.status(), String::from_utf8_lossy(&bytes).into_owned()))
    }
}

fn rejected(status: StatusCode, checkpoint: &Checkpoint) -> Failure {
    let failure = |code, what: &str| Failure::new(code, format!("{what} (HTTP {status})"));
    let register = format!("register the origin {} and your public key with it", checkpoint.origin);
    match status.as_u16() {
        403 => failure(exit::REFUSED, "it does not trust this origin and key").hint(register),
        404 => failure(exit::NOT_FOUND, "it does not know this origin or URL").hint(register),
        409 | 422 => failure(exit::NOT_VERIFIED, "the history contradicts what it cosigned before"),
        408 | 429 | 500.. => failure(exit::UNAVAILABLE, "it is unavailable"),
        _ => failure(exit::FAILED, "it rejected the request").hint("check --witness"),
    }
}

/// Omits the URL, which may contain a password.
fn request_failed(error: reqwest::Error) -> Failure {
    let error = error.without_url();
    let cause = std::iter::successors(error.source(), |&cause| cause.source()).last();
    Failure::new(exit::UNAVAILABLE, cause.map_or_else(|| error.to_string(), ToString::to_string))
}
