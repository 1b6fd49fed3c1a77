//! Named readers: followers whose place the database keeps.

use std::ffi::c_char;

use kimberlite_wire::{CompletionKind, Error, Place};

use super::filter::{KmbPlace, read_place};
use crate::boundary::arguments::{OutParam, text};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::objects::subscription::{self, KmbSubscription};
use crate::owned::ResultPointer;
use crate::queue::KmbQueue;
use crate::results::{KmbReaderList, reader_list_pointer};

fn commit(call: Call<()>, reader: *mut KmbSubscription, place: Place) -> Result<(), Error> {
    call.run(subscription::get(reader)?, async move |reader, options| {
        reader.subscription.commit_with(place, &options).await
    })
}

fn list(call: Call<ResultPointer<KmbReaderList>>, client: *mut KmbClient) -> Result<(), Error> {
    call.run(client::get(client)?, async move |client, options| {
        client.list_readers(&options).await.map(reader_list_pointer)
    })
}

fn delete(call: Call<()>, client: *mut KmbClient, name: &str) -> Result<(), Error> {
    let name = name.to_string();
    call.run(client::get(client)?, async move |client, options| {
        client.delete_reader(&name, &options).await
    })
}

/// Durably records that a named reader has processed all events before a place. A place before the
/// stored one is ignored. Fails with READER_TAKEN if the reader has another owner, and with
/// INVALID_ARGUMENT if the subscription is not a named reader or the place is past
/// kmb_subscription_place.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_named_reader_commit(
    subscription: *mut KmbSubscription,
    place: *const KmbPlace,
    call: *const KmbCallOptions,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::none()).with_options(call)?;
        commit(call, subscription, read_place("place", place)?)
    })
}

/// Submits kmb_named_reader_commit.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_named_reader_commit(
    subscription: *mut KmbSubscription,
    queue: *mut KmbQueue,
    place: *const KmbPlace,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::CommitReader;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        commit(call, subscription, read_place("place", place)?)
    })
}

/// Lists the tenant's named readers and their lag.
///
/// list_out: receives the list; the caller frees it with kmb_reader_list_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_list_readers(
    client: *mut KmbClient,
    call: *const KmbCallOptions,
    list_out: *mut *mut KmbReaderList,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::new("list_out", list_out)?).with_options(call)?;
        list(call, client)
    })
}

/// Submits kmb_list_readers. The completion's result: the KmbReaderList.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_list_readers(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::ListReaders;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        list(call, client)
    })
}

/// Deletes a named reader and its saved place, if it exists. Its owner gets READER_TAKEN.
///
/// name: UTF-8 by pointer and length, copied.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_delete_reader(
    client: *mut KmbClient,
    name: *const c_char,
    name_len: usize,
    call: *const KmbCallOptions,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let call = Call::blocking(OutParam::none()).with_options(call)?;
        delete(call, client, text("name", name, name_len)?)
    })
}

/// Submits kmb_delete_reader.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_submit_delete_reader(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    name: *const c_char,
    name_len: usize,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::DeleteReader;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        delete(call, client, text("name", name, name_len)?)
    })
}
