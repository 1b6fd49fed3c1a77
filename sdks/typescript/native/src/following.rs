//! Following many streams, and named readers. Both are subscriptions.

use kimberlite_ffi::{
    KmbPlace, kmb_submit_delete_reader, kmb_submit_follow, kmb_submit_list_readers,
    kmb_submit_named_reader_commit, kmb_submit_named_reader_open, kmb_subscription_place,
};
use napi::bindgen_prelude::Either;
use napi_derive::napi;

use crate::calls::{Queue, deadline, handle, start};
use crate::failure::{Failure, call};
use crate::filters::{Filter, Place};
use crate::js_thread::Started;
use crate::numbers::U64;

#[napi]
impl Queue {
    /// Follows the streams that pass a filter.
    #[napi]
    pub fn follow(
        &self,
        client: U64,
        from: Place,
        filter: Filter,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let (from, call) = (KmbPlace::from(from), deadline(timeout_ms));
        filter.with_raw(|filter| start!(self, kmb_submit_follow(client, &from, filter), call, tag))
    }

    /// The place after the last page that was taken from a subscription.
    #[napi]
    pub fn subscription_place(&self, subscription: U64) -> Either<Place, Failure> {
        let mut place = KmbPlace { position: 0, stream_id: 0, offset: 0 };
        // SAFETY: handles are looked up and never followed, and there is room for the place.
        call(|detail| unsafe { kmb_subscription_place(handle(subscription), &mut place, detail) })
            .map_or_else(Either::B, |()| Either::A(place.into()))
    }

    /// Opens a named reader.
    #[napi]
    pub fn named_reader(
        &self,
        client: U64,
        name: String,
        from_position: U64,
        filter: Filter,
        timeout_ms: U64,
        tag: u32,
    ) -> Started {
        let (text, length) = (name.as_ptr().cast(), name.len());
        filter.with_raw(|filter| {
            start!(
                self,
                kmb_submit_named_reader_open(client, text, length, from_position.0, filter),
                deadline(timeout_ms),
                tag
            )
        })
    }

    /// Stores the place of a named reader.
    #[napi]
    pub fn commit(&self, reader: U64, place: Place, timeout_ms: U64, tag: u32) -> Started {
        let place = KmbPlace::from(place);
        start!(self, kmb_submit_named_reader_commit(reader, &place), deadline(timeout_ms), tag)
    }

    /// Lists the tenant's named readers.
    #[napi]
    pub fn list_readers(&self, client: U64, timeout_ms: U64, tag: u32) -> Started {
        start!(self, kmb_submit_list_readers(client), deadline(timeout_ms), tag)
    }

    /// Deletes a named reader.
    #[napi]
    pub fn delete_reader(&self, client: U64, name: String, timeout_ms: U64, tag: u32) -> Started {
        let (text, length) = (name.as_ptr().cast(), name.len());
        start!(self, kmb_submit_delete_reader(client, text, length), deadline(timeout_ms), tag)
    }
}
