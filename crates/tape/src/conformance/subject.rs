use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host, timeout};
use futures_util::StreamExt;

use crate::{Address, Courier, Records, Store, StoreError, Tape, WriteError};

/// Limits each check, so that a call that never ends fails with the name of its rule.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// More than the 64 MiB at which NATS closes the connection of a slow reader.
const BACKLOG_BYTES: usize = 200 << 20;

type Connect = Box<dyn Fn(String) -> BoxFuture<'static, Arc<dyn Store>> + Send + Sync>;
type ConnectCourier =
    Box<dyn Fn(String, Address) -> BoxFuture<'static, Arc<dyn Courier>> + Send + Sync>;

/// The adapter under test, with its server.
pub struct Subject {
    pub(super) host: Arc<dyn Host>,
    connect: Connect,
    pub(super) courier: Option<ConnectCourier>,
    pub(super) backlog_bytes: usize,
}

impl Subject {
    /// An adapter whose `connect` returns a new client of the store of an application. All clients use one server,
    /// and each check has an application of its own.
    pub fn new<F>(
        host: Arc<dyn Host>,
        connect: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Arc<dyn Store>> + Send + 'static,
    {
        let connect: Connect = Box::new(move |app| Box::pin(connect(app)));
        Self { host, connect, courier: None, backlog_bytes: BACKLOG_BYTES }
    }

    /// Connects the nodes of the [`log_suite`](super::log_suite) by the couriers that `connect` returns for an
    /// application and a process. By default they have simulated ones.
    #[must_use]
    pub fn with_courier<F>(
        mut self,
        connect: impl Fn(String, Address) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Arc<dyn Courier>> + Send + 'static,
    {
        self.courier = Some(Box::new(move |app, address| Box::pin(connect(app, address))));
        self
    }

    /// Sets how far the slow reader falls behind: 200 MiB by default. It should exceed the buffers of the server and
    /// of its client.
    #[must_use]
    pub fn with_backlog_bytes(mut self, bytes: usize) -> Self {
        self.backlog_bytes = bytes;
        self
    }

    /// Names an application that the server does not know yet.
    pub(super) fn new_app(&self) -> String {
        format!("check{:016x}", self.host.random())
    }

    pub(super) async fn connect(&self, app: &str) -> Arc<dyn Store> {
        (self.connect)(app.to_owned()).await
    }

    /// Creates a tape, and opens it with `N` clients.
    pub(super) async fn new_tape<const N: usize>(&self) -> [Arc<dyn Tape>; N] {
        let app = self.new_app();
        let mut tapes = vec![self.connect(&app).await.create(1).await.expect("a tape is created")];
        while tapes.len() < N {
            tapes.push(self.connect(&app).await.open(1).await.expect("the tape exists"));
        }
        for tape in &tapes {
            wait_until_answering(&**tape).await;
        }
        tapes.try_into().expect("there are N of them")
    }

    /// Runs the check of `rule`.
    pub(super) async fn run(&self, rule: &str, check: BoxFuture<'_, ()>) {
        let ended = timeout(&*self.host, CHECK_TIMEOUT, check).await;
        assert!(ended.is_ok(), "{rule}: the check did not end within {CHECK_TIMEOUT:?}");
    }
}

catga_host::debug_fields!(Subject { backlog_bytes, .. });

/// The default test record for `place`.
pub fn record(place: u64) -> Bytes {
    format!("record {place}").into()
}

/// Returns the text of a refusal.
///
/// # Panics
/// Unless `result` is [`StoreError::Unusable`] with the `expected` words, and without `secret`, the password of tests.
#[track_caller]
pub fn assert_unusable<T: fmt::Debug>(result: Result<T, StoreError>, expected: &str) -> String {
    match result {
        Err(StoreError::Unusable(why)) if why.contains(expected) && !why.contains("secret") => why,
        result => panic!("expected `{expected}`: {result:?}"),
    }
}

/// Waits until a new tape answers writes. A server of a cluster may not know its leader yet.
pub(super) async fn wait_until_answering(tape: &dyn Tape) {
    const GAP: u64 = 1 << 40;
    while let Err(WriteError::Unknown(_)) = tape.write(GAP, vec![record(GAP)]).await {}
}

/// Writes the default records from `first` to `last` in one call.
pub(super) async fn write(tape: &dyn Tape, first: u64, last: u64) {
    let written = tape.write(first, (first..=last).map(record).collect()).await;
    assert_eq!(written, Ok(()), "tape 2: the place {first} is the next one");
}

/// Takes the record at `place`, which must be the next one of `records`.
pub(super) async fn next(records: &mut Records, place: u64) -> Bytes {
    match records.next().await {
        Some(Ok((found, bytes))) if found == place => bytes,
        Some(Ok((found, _))) => panic!("tape 4: expected the place {place}, read {found}"),
        Some(Err(error)) => panic!("tape 4: cannot read the place {place}: {error}"),
        None => panic!("tape 4: the records end before the place {place}, without an error"),
    }
}

/// Checks that `records` yields the default records from `first` to `last` next.
pub(super) async fn expect(records: &mut Records, first: u64, last: u64) {
    for place in first..=last {
        assert_eq!(next(records, place).await, record(place), "tape 1: the bytes at {place}");
    }
}

/// The first and the last place.
pub(super) async fn ends(tape: &dyn Tape) -> (u64, u64) {
    let ends = tape.ends().await.expect("the server tells the ends");
    (ends.first, ends.last)
}
