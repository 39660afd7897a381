//! A database that takes virtual time for each statement, and keeps only its position.

use std::sync::atomic::AtomicU64;

use catga::host::Host;
use catga_testkit::VirtualHost;
use catga_vocabulary::{Cancelled, Offset, RowSet, Statement, TableQuery};
use parking_lot::Mutex;

use super::*;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Clone, Debug)]
pub(super) enum Mood {
    /// Each statement takes this long.
    Works(Duration),
    Fails(TableError),
    Hangs,
    /// The next transaction loses its connection. Then each statement takes this long.
    Disconnects(Duration),
    /// Each transaction is fenced by that of another node.
    Loses,
}

/// The connection of one node.
#[derive(Clone, Debug)]
pub(super) struct SlowDatabase {
    host: Arc<VirtualHost>,
    position: Arc<AtomicU64>,
    mood: Arc<Mutex<Mood>>,
    transaction: Arc<Mutex<(Offset, Offset)>>,
}

impl SlowDatabase {
    pub(super) fn new(host: &Arc<VirtualHost>, mood: Mood) -> Self {
        let (position, transaction) = Default::default();
        Self { host: host.clone(), position, mood: Arc::new(Mutex::new(mood)), transaction }
    }

    /// Another connection to the same rows.
    pub(super) fn shared(&self, mood: Mood) -> Self {
        Self { position: self.position.clone(), ..Self::new(&self.host, mood) }
    }

    pub(super) fn set(&self, mood: Mood) {
        *self.mood.lock() = mood;
    }

    pub(super) fn stored(&self) -> Offset {
        Offset(self.position.load(Ordering::Relaxed))
    }

    async fn work(&self, statements: usize) -> Result<(), TableError> {
        loop {
            let mood = self.mood.lock().clone();
            match mood {
                Mood::Works(time) => {
                    self.host.sleep(time * statements as u32).await;
                    return Ok(());
                }
                Mood::Disconnects(time) => {
                    self.set(Mood::Works(time));
                    return Err(TableError::Unavailable("the connection is closed".to_owned()));
                }
                Mood::Fails(error) => return Err(error),
                Mood::Loses if self.stored() != self.transaction.lock().0 => {
                    return Err(TableError::Fenced);
                }
                Mood::Hangs | Mood::Loses => self.host.sleep(POLL_INTERVAL).await,
            }
        }
    }
}

impl TableBackend for SlowDatabase {
    fn open(&self, _: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        Box::pin(ready(Ok(Arc::new(self.clone()) as Arc<_>)))
    }
}

impl TableStore for SlowDatabase {
    fn position(&self) -> TableFuture<'_, Result<Offset, TableError>> {
        Box::pin(ready(Ok(self.stored())))
    }

    fn begin(&self, from: Offset, to: Offset) -> TableFuture<'_, Result<(), TableError>> {
        *self.transaction.lock() = (from, to);
        Box::pin(ready(if self.stored() == from { Ok(()) } else { Err(TableError::Fenced) }))
    }

    fn run<'a>(&'a self, statements: &'a [Statement]) -> TableFuture<'a, Result<(), TableError>> {
        Box::pin(self.work(statements.len()))
    }

    fn commit(&self) -> TableFuture<'_, Result<(), TableError>> {
        self.position.store(self.transaction.lock().1.0, Ordering::Relaxed);
        Box::pin(ready(Ok(())))
    }

    fn query<'a>(
        &'a self,
        _: &'a TableQuery,
        _: &'a Cancelled,
    ) -> TableFuture<'a, Result<RowSet, TableError>> {
        Box::pin(ready(Err(TableError::Unavailable("it keeps no rows".to_owned()))))
    }
}
