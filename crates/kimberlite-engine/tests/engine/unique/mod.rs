//! Unique indexes.

mod appends;
mod creation;
mod expired_ranges;
mod losses;
mod model;
mod removals;

use kimberlite_wire::*;

use crate::removal::site::*;
use crate::state::segments_only;
use crate::support::*;

fn create_request(stream: &str) -> Tagged<Request> {
    let request =
        SetIndexRequest { streams: stream.into(), path: "email".into(), is_dropped: false };
    Tagged::from(Request::SetIndex(request)).with(tag::UNIQUE, true)
}

/// Makes `email` unique, and returns whether that has changed anything.
fn make_unique(client: &Client, stream: &str) -> Result<bool, Error> {
    let response = client.call(create_request(stream))?;
    Ok(matches!(response.body, Response::SetIndex(body) if body.changed))
}

/// A site whose stream `users` has a unique index.
fn with_users() -> (Site, u64) {
    let site = Site::new(1);
    let users = site.stream("users");
    make_unique(&site, "users").unwrap();
    (site, users)
}

/// The events of words like `ann=a`. `ann=` has a null, and `ann` lacks the field.
fn user_events(words: &str) -> Vec<NewEvent> {
    let one = |word: &str| match word.split_once('=') {
        Some((subject, "")) => event(subject, r#"{"email": null}"#),
        Some((subject, value)) => event(subject, &format!(r#"{{"email": "{value}"}}"#)),
        None => event(word, "{}"),
    };
    words.split(' ').map(one).collect()
}

fn batch(words: &str) -> EventBatch {
    EventBatch::from_events(user_events(words)).unwrap()
}

/// Whether a write was accepted. It may fail only because a value is taken.
fn is_accepted<T>(result: Result<T, Error>) -> bool {
    match result {
        Ok(_) => true,
        Err(error) if error.reason() == ErrorReason::ValueTaken => false,
        Err(error) => panic!("{error}"),
    }
}

/// Appends [`user_events`], and returns whether they were accepted.
fn claim(client: &Client, stream_id: u64, words: &str) -> bool {
    is_accepted(client.append_with(stream_id, ANY, &batch(words), NO_KEY))
}

/// Appends each event on its own.
fn write_each(client: &Client, stream_id: u64, words: &str) {
    words.split(' ').for_each(|word| assert!(claim(client, stream_id, word), "{word}"));
}

/// Those of the values that have an owner. The conflict within each probe keeps it from committing.
fn taken(client: &Client, stream_id: u64, values: &str) -> String {
    let is_taken = |value: &&str| {
        let probe = batch(&format!("first={value} second={value}"));
        let error = client.append_with(stream_id, ANY, &probe, NO_KEY).unwrap_err();
        assert_eq!(error.reason(), ErrorReason::ValueTaken, "{error}");
        error.value == 0
    };
    Vec::from_iter(values.split(' ').filter(is_taken)).join(" ")
}

/// Checks [`taken`] now, after a restart from a checkpoint, and after one from the segments alone.
fn assert_taken(site: Site, stream_id: u64, values: &str, expected: &str) {
    assert_eq!(taken(&site, stream_id, values), expected);
    site.engine.close();
    for disk in [site.disk.duplicate(), segments_only(&site.disk)] {
        assert_eq!(taken(&site.on(disk), stream_id, values), expected, "after a restart");
    }
}

/// A restart drops the owners that the creation has found, so that appends look them up.
fn restart(site: Site) -> Site {
    site.engine.close();
    site.on(site.disk.restart())
}
