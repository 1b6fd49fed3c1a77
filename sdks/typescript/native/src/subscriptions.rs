//! Subscriptions to one stream or many, and named readers.

use std::mem::MaybeUninit;
use std::ptr::{null, null_mut};

use kimberlite_ffi::{
    KMB_POLL_BUFFERED, KMB_SUBSCRIBE_ALL_STREAMS, KmbDelivery, KmbPlace, KmbSubscribeOptions,
    kmb_submit_named_reader_commit, kmb_submit_subscription_open, kmb_submit_subscription_wait,
    kmb_subscription_close, kmb_subscription_place, kmb_subscription_poll,
};
use napi::bindgen_prelude::Either;
use napi::{Env, Result, sys};
use napi_derive::napi;

use crate::calls::{Queue, deadline, flag, handle, start};
use crate::failure::{Failure, call};
use crate::filters::{Filter, Place, with_filter};
use crate::js_thread::Started;
use crate::numbers::U64;
use crate::pages::OwnedPage;

/// What to subscribe to.
#[napi(object, object_to_js = false)]
pub struct SubscribeOptions {
    /// If false, only the stream of `from`.
    pub all_streams: bool,
    /// Where to begin.
    pub from: Place,
    /// Replaces the stream of `from`.
    pub stream_name: Option<String>,
    /// Which events are wanted.
    pub filter: Option<Filter>,
    /// The name of a named reader.
    pub name: Option<String>,
    /// The flags of the generated options.
    pub flags: u32,
    /// Their numbers, if any is set.
    pub numbers: Option<Vec<U64>>,
}

/// The result of a poll.
#[napi(object, object_from_js = false)]
pub struct Delivery {
    /// What the consumer does next.
    pub action: u32,
    /// The subscription's state.
    pub state: u32,
    /// The argument of the next wait.
    pub ticket: U64,
    /// How long buffered events may be delivered.
    pub valid_ms: U64,
    /// The place after the last page.
    pub place: Place,
    /// The numbers of the page, if there is one.
    pub numbers: Vec<U64>,
    /// Its bytes.
    pub bytes: Option<sys::napi_value>,
}

#[napi]
impl Queue {
    /// Opens a subscription of any kind.
    #[napi]
    pub fn subscribe(
        &self,
        client: U64,
        options: SubscribeOptions,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let SubscribeOptions { all_streams, from, stream_name, filter, name, flags, numbers } =
            options;
        let flags = flags | flag(all_streams, KMB_SUBSCRIBE_ALL_STREAMS);
        let from = KmbPlace::from(from);
        with_filter(filter, |filter| {
            let options = KmbSubscribeOptions {
                stream_id: if all_streams { 0 } else { from.stream_id },
                from_offset: if all_streams { 0 } else { from.offset },
                from: if all_streams { &from } else { null() },
                filter,
                name: name.as_ref().map_or(null(), |name| name.as_ptr().cast()),
                name_len: name.as_ref().map_or(0, String::len),
                stream_name: stream_name.as_ref().map_or(null(), |name| name.as_ptr().cast()),
                stream_name_len: stream_name.as_ref().map_or(0, String::len),
                ..KmbSubscribeOptions::from_packed(flags, numbers.iter().flatten().map(|n| n.0))
            };
            start!(self, kmb_submit_subscription_open(client, &options), deadline(timeout_ms), tag)
        })
    }

    /// Asks what a consumer does next, without blocking. A page is always copied: the database sends
    /// more only when it is freed, which must not depend on the garbage collector.
    #[napi]
    pub fn subscription_poll(
        &self,
        env: &Env,
        subscription: U64,
        buffered: bool,
    ) -> Result<Either<Delivery, Failure>> {
        let (mut delivery, mut page) = (MaybeUninit::uninit(), null_mut());
        let flags = flag(buffered, KMB_POLL_BUFFERED);
        // SAFETY: handles are looked up and never followed, and the outputs are valid.
        let polled = call(|detail| unsafe {
            kmb_subscription_poll(
                handle(subscription),
                flags,
                delivery.as_mut_ptr(),
                &mut page,
                detail,
            )
        });
        if let Err(failure) = polled {
            return Ok(Either::B(failure));
        }
        // SAFETY: a successful poll writes the delivery.
        let KmbDelivery { action, state, ticket, valid_ms, position, stream_id, offset } =
            unsafe { delivery.assume_init() };
        let (mut numbers, mut bytes) = (Vec::new(), None);
        if !page.is_null() {
            let mut record = [0; 8];
            // SAFETY: the page is ours, and the environment is live.
            let copied = unsafe { OwnedPage::new(page).into_js(env.raw(), 0, &mut record) };
            // The subscription must not continue after a page that was lost.
            bytes = Some(copied.inspect_err(|_| self.subscription_close(subscription))?);
            numbers.extend(record.map(U64));
        }
        let (ticket, valid_ms) = (U64(ticket), U64(valid_ms));
        let place = KmbPlace { position, stream_id, offset }.into();
        Ok(Either::A(Delivery { action, state, ticket, valid_ms, place, numbers, bytes }))
    }

    /// Waits until a poll may have news. It consumes nothing.
    #[napi]
    pub fn subscription_wait(
        &self,
        subscription: U64,
        ticket: U64,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let (queue, tag) = (self.thread.queue, u64::from(tag));
        // SAFETY: handles are looked up and never followed; `start` provides the outputs.
        self.thread.start(|operation, detail| unsafe {
            kmb_submit_subscription_wait(
                handle(subscription),
                queue,
                ticket.0,
                timeout_ms.0,
                tag,
                operation,
                detail,
            )
        })
    }

    /// Closes a subscription.
    #[napi]
    pub fn subscription_close(&self, subscription: U64) {
        // SAFETY: handles are looked up and never followed.
        unsafe { kmb_subscription_close(handle(subscription), null_mut()) };
    }

    /// The place after the last page that was taken from a subscription.
    #[napi]
    pub fn subscription_place(&self, subscription: U64) -> Either<Place, Failure> {
        let mut place = KmbPlace { position: 0, stream_id: 0, offset: 0 };
        // SAFETY: handles are looked up and never followed, and there is room for the place.
        call(|detail| unsafe { kmb_subscription_place(handle(subscription), &mut place, detail) })
            .map_or_else(Either::B, |()| Either::A(place.into()))
    }

    /// Stores the place of a named reader.
    #[napi]
    pub fn commit(&self, reader: U64, place: Place, timeout_ms: U64, tag: u32) -> Started {
        let place = KmbPlace::from(place);
        start!(self, kmb_submit_named_reader_commit(reader, &place), deadline(timeout_ms), tag)
    }
}
