//! The step `consume`, which runs one worker through the public crate.

use kimberlite::{Client, Consumer, Message, SubscribeOptions, blocking};
use serde_json::{Value as Json, json};

use crate::arguments::{Arguments, Result};
use crate::values::integer;

pub fn consume(core: &kimberlite_client::blocking::Client, a: &Arguments<'_>) -> Result<Json> {
    let options = SubscribeOptions::group(a.text("name", ""))
        .filter(a.filter()?.unwrap_or_default())
        .removal_notices(a.0["removals"] == true)
        .partitions(a.u64("partitions", 0)?)
        .max_attempts(a.u64("max_attempts", 0)?)
        .backoff_ms(a.u64("backoff_ms", 0)?)
        .max_backoff_ms(a.u64("max_backoff_ms", 0)?);
    let (consumer, mut wanted) = (Consumer::new(options), a.u64("wanted", 1)?);
    let mut failing: Vec<u64> =
        a.list("fail_offsets").iter().map(|offset| a.number(offset)).collect::<Result<_>>()?;
    let (mut offsets, mut removed) = (Vec::new(), Vec::new());
    let client = blocking::Client::from(Client::from(core.to_async())).with_options(a.options()?);
    client.consume(&consumer, |message| {
        wanted = wanted.saturating_sub(1);
        if wanted == 0 {
            consumer.stop();
        }
        match message {
            Message::Event(event, ()) => {
                let offset = event.event().offset;
                offsets.push(integer(offset));
                let failure = failing.iter().position(|failing| *failing == offset);
                failure.map_or(Ok(()), |index| Err(failing.remove(index)))
            }
            Message::Removal(notice) => {
                let all = notice.ranges.iter().flat_map(|r| r.first_offset..r.end_offset);
                removed.extend(all.map(integer));
                Ok(())
            }
        }
    })?;
    Ok(json!({ "offsets": offsets, "removed_offsets": removed }))
}
