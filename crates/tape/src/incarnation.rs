//! Finds or creates an incarnation of the journal: the pointer and the genesis record.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Backoff, BoxFuture, Host, timeout};
use catga_journal::DiskOptions;
use catga_vocabulary::Fault;
use futures_util::StreamExt;

use crate::format::genesis::{Genesis, PointerValue};
use crate::format::record::{Record, RecordKind};
use crate::{Options, Store, StoreError, Tape, WriteError, faults};

const RETRY: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// How many places before the end of a tape are searched for an end record. Only writes that were
/// in flight follow it.
const END_SEARCH: u64 = 512;

/// The timeout for reading a record that is known to exist.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The store calls of a start or a restore. Each is retried for [`Options::start_wait`] while the store is
/// unavailable.
#[derive(Clone, Copy)]
pub(crate) struct Setup<'a> {
    pub(crate) host: &'a dyn Host,
    pub(crate) store: &'a dyn Store,
    pub(crate) options: &'a Options,
}

impl Setup<'_> {
    pub(crate) async fn retry<T, F>(self, mut call: impl FnMut() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let deadline = self.host.now().saturating_add(self.options.start_wait);
        let mut failures = 0;
        loop {
            let pause = match call().await {
                Err(StoreError::Unavailable(error)) if self.host.now() < deadline => {
                    self.pause(failures, &error)
                }
                result => return result,
            };
            pause.await;
            failures += 1;
        }
    }

    fn pause(self, failures: u32, error: &str) -> BoxFuture<'static, ()> {
        if failures == 0 {
            let node = &self.options.replica.node;
            tracing::warn!(%node, error, "the store is unavailable; retrying");
        }
        self.host.sleep(RETRY.delay(failures, self.host.random()))
    }

    /// The revision and the value of the pointer; 0 and none if there is no journal.
    pub(crate) async fn pointer(self) -> Result<(u64, Option<PointerValue>), Fault> {
        let Self { store, options, .. } = self;
        let Some(pointer) = self.retry(|| store.pointer()).await? else { return Ok((0, None)) };
        let value = PointerValue::decode(&pointer.value);
        let value =
            value.map_err(|why| faults::unreadable(format!("cannot open {store}: {why}")))?;
        let found = &value.genesis.application;
        let own = &options.application;
        if found != own {
            return Err(faults::unavailable(format!(
                "{store} holds the journal of the application `{found}`, and this is `{own}`: \
                 choose another name for the application"
            )));
        }
        Ok((pointer.revision, Some(value)))
    }

    /// Sets the pointer if its revision is `revision`. Read the pointer again to learn the outcome.
    pub(crate) async fn swap(self, revision: u64, value: &PointerValue) -> Result<(), Fault> {
        self.retry(|| self.store.swap_pointer(revision, value.encode())).await?;
        Ok(())
    }

    /// The genesis record of a new, empty incarnation.
    pub(crate) fn new_genesis(self) -> Genesis {
        let usual = DiskOptions::new(self.host.files(), "".into()).segment_bytes;
        Genesis {
            application: self.options.application.clone(),
            incarnation: self.host.random(),
            limits: self.options.replica.limits,
            segment_bytes: self.options.history_segment_bytes.unwrap_or(usual),
            origin: None,
        }
    }

    /// Creates the tape of `genesis` with its first record. Several nodes may do so at once.
    pub(crate) async fn create_tape(self, genesis: &Genesis) -> Result<(), Fault> {
        let tape = self.retry(|| self.store.create(genesis.incarnation)).await?;
        let write = || async {
            match tape.write(1, vec![genesis.record().bytes]).await {
                Ok(()) | Err(WriteError::Taken) => Ok(()),
                Err(WriteError::Rejected(error)) => Err(error),
                Err(WriteError::Unknown(why)) => Err(StoreError::Unavailable(why)),
            }
        };
        Ok(self.retry(write).await?)
    }

    pub(crate) async fn open_tape(self, genesis: &Genesis) -> Result<Arc<dyn Tape>, Fault> {
        match self.retry(|| self.store.open(genesis.incarnation)).await {
            Err(StoreError::Missing(why)) => Err(faults::unreadable(format!(
                "{} has lost the journal ({why}): bring its data back, or restore a backup",
                self.store
            ))),
            opened => Ok(opened?),
        }
    }
}

/// True if `store` holds a journal that no restore has ended. Creates nothing.
///
/// # Errors
/// When the store cannot be reached or refuses the access.
pub async fn has_journal(host: &dyn Host, store: &dyn Store) -> Result<bool, StoreError> {
    let Some(pointer) = store.pointer().await? else { return Ok(false) };
    // A newer build may have written it.
    let Ok(pointer) = PointerValue::decode(&pointer.value) else { return Ok(true) };
    let tape = match store.open(pointer.genesis.incarnation).await {
        Err(StoreError::Missing(_)) => return Ok(true),
        opened => opened?,
    };
    let ends = tape.ends().await?;
    let after = ends.last.saturating_sub(END_SEARCH).max(ends.first - 1);
    let mut records = tape.read(after);
    for _ in after..ends.last {
        let Ok(Some(next)) = timeout(host, READ_TIMEOUT, records.next()).await else {
            return Err(StoreError::Unavailable(format!("{store} does not return its records")));
        };
        if Record::decode(next?.1).is_ok_and(|record| record.kind() == Some(RecordKind::End)) {
            return Ok(false);
        }
    }
    Ok(true)
}
