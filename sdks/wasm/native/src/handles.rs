//! The objects that JavaScript refers to by a number: clients, readers, cursors and subscriptions.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::task::{Poll, Waker};

use kimberlite_client::{Client, Pages, RowCursor, Subscription};
use kimberlite_wire::{Error, ErrorCode};

use crate::imports;

/// A value that one call at a time may use, and that can be closed meanwhile.
pub struct Exclusive<T> {
    value: RefCell<Option<T>>,
    closed: Cell<bool>,
    waiting: RefCell<Vec<Waker>>,
}

impl<T> Exclusive<T> {
    pub fn new(value: T) -> Exclusive<T> {
        Exclusive {
            value: RefCell::new(Some(value)),
            closed: Cell::new(false),
            waiting: RefCell::default(),
        }
    }

    /// Runs `work` with the value as soon as no other call uses it. CLOSED after a close, which
    /// also ends the work in progress.
    pub async fn with<A>(
        &self,
        work: impl AsyncFnOnce(&mut T) -> Result<A, Error>,
    ) -> Result<A, Error> {
        let value = std::future::poll_fn(|context| {
            if self.closed.get() {
                return Poll::Ready(Err(closed()));
            }
            if let Some(value) = self.value.take() {
                return Poll::Ready(Ok(value));
            }
            self.waiting.borrow_mut().push(context.waker().clone());
            Poll::Pending
        })
        .await?;
        let mut loan = Loan { owner: self, value: None };
        let mut working = std::pin::pin!(work(loan.value.insert(value)));
        std::future::poll_fn(|context| {
            if self.closed.get() {
                return Poll::Ready(Err(closed()));
            }
            self.waiting.borrow_mut().push(context.waker().clone());
            working.as_mut().poll(context)
        })
        .await
    }

    pub fn close(&self) {
        self.closed.set(true);
        drop(self.value.take());
        self.wake();
    }

    fn wake(&self) {
        self.waiting.take().into_iter().for_each(Waker::wake);
    }
}

/// Returns a value to its owner, even if the call that uses it is cancelled.
struct Loan<'a, T> {
    owner: &'a Exclusive<T>,
    value: Option<T>,
}

impl<T> Drop for Loan<'_, T> {
    fn drop(&mut self) {
        if !self.owner.closed.get() {
            *self.owner.value.borrow_mut() = self.value.take();
        }
        self.owner.wake();
    }
}

fn closed() -> Error {
    Error::new(ErrorCode::Closed, "it is closed")
}

/// An object with a number.
#[derive(Clone)]
pub enum Handle {
    Client(Client),
    Pages(Rc<Exclusive<Pages>>),
    Cursor(Rc<Exclusive<RowCursor>>),
    Subscription(Rc<Subscription>),
}

thread_local! {
    static HANDLES: RefCell<HashMap<u64, Handle>> = RefCell::default();
}

/// Adds an object and returns its number, which is never reused.
pub fn add(handle: Handle) -> u64 {
    let number = imports::new_number();
    HANDLES.with_borrow_mut(|all| all.insert(number, handle));
    number
}

pub fn find(number: u64) -> Option<Handle> {
    HANDLES.with_borrow(|all| all.get(&number).cloned())
}

/// Removes an object, and closes it unless it is a client, which closes when it is dropped.
pub fn remove(number: u64) -> Option<Handle> {
    let handle = HANDLES.with_borrow_mut(|all| all.remove(&number));
    match &handle {
        Some(Handle::Pages(pages)) => pages.close(),
        Some(Handle::Cursor(cursor)) => cursor.close(),
        Some(Handle::Subscription(subscription)) => subscription.close(),
        Some(Handle::Client(_)) | None => {}
    }
    handle
}

macro_rules! finders {
    ($($name:ident: $kind:ident($type:ty), $what:literal;)*) => {$(
        /// The object with this number. CLOSED if it was removed.
        pub fn $name(number: u64) -> Result<$type, Error> {
            match find(number) {
                Some(Handle::$kind(found)) => Ok(found),
                _ => Err(Error::new(ErrorCode::Closed, concat!("the ", $what, " is closed"))),
            }
        }
    )*};
}

finders! {
    client: Client(Client), "client";
    pages: Pages(Rc<Exclusive<Pages>>), "reader";
    cursor: Cursor(Rc<Exclusive<RowCursor>>), "cursor";
    subscription: Subscription(Rc<Subscription>), "subscription";
}
