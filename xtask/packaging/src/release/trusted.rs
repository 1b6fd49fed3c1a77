//! Trusted publishing: exchanges a GitHub Actions job's OIDC identity for a registry's token.
//!
//! Tokens expire after 15 minutes on PyPI, 30 on crates.io and 60 on NuGet, and a release can take
//! longer. Each upload therefore requests its own, which a login step in the workflow could not do.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::Release;
use super::http::{self, Request};

/// GitHub sets both variables in jobs with the permission `id-token: write`.
pub const REQUEST_URL: &str = "ACTIONS_ID_TOKEN_REQUEST_URL";
pub const REQUEST_TOKEN: &str = "ACTIONS_ID_TOKEN_REQUEST_TOKEN";

/// NuGet issues at most one key every 30 seconds.
pub const REUSE: Duration = Duration::from_secs(60);

/// Recently issued tokens, by the URL that issued them.
pub struct Tokens {
    reuse: Duration,
    issued: RefCell<BTreeMap<String, (Instant, String)>>,
}

impl Tokens {
    pub fn reused_for(reuse: Duration) -> Tokens {
        Tokens { reuse, issued: RefCell::default() }
    }
}

pub fn is_available(release: &Release) -> bool {
    !release.secret(REQUEST_URL).is_empty()
}

/// Posts a new identity token to `url` and returns this `field` of the response. `present` adds the
/// identity to the request.
pub fn exchange(
    release: &Release,
    audience: &str,
    url: &str,
    field: &str,
    present: impl FnOnce(Request, &str) -> Request,
) -> Result<String, String> {
    let Tokens { reuse, issued } = &release.tokens;
    if let Some((_, token)) = issued.borrow().get(url).filter(|(at, _)| at.elapsed() < *reuse) {
        return Ok(token.clone());
    }
    let audience = audience.replace(':', "%3A").replace('/', "%2F");
    let issuer = format!("{}&audience={audience}", release.secret(REQUEST_URL));
    let identity = http::request("GET", &issuer).bearer(release.secret(REQUEST_TOKEN));
    let token = fetch(present(http::request("POST", url), &fetch(identity, "value")?), field)
        .map_err(|e| format!("{e}; register release.yml as the package's trusted publisher"))?;
    issued.borrow_mut().insert(url.into(), (Instant::now(), token.clone()));
    Ok(token)
}

fn fetch(request: Request, field: &str) -> Result<String, String> {
    let response = http::json(&request.send()?)?;
    response[field].as_str().map(String::from).ok_or(format!("the response has no `{field}`"))
}
