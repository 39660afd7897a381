//! The log as the tasks of a replica see it. They do not know its type, so they are compiled once.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::Fault;

use crate::{AppendError, Leadership, Log, LogIndex};

/// Methods of [`Log`], for a trait object.
pub(super) trait DynLog: Send + Sync {
    fn append(self: Arc<Self>, entry: Bytes) -> BoxFuture<'static, Result<LogIndex, AppendError>>;
    fn prefers_serial_appends(&self) -> bool;
    fn term(&self) -> u64;
    fn leadership(&self) -> Leadership;
    fn leadership_changed<'a>(&'a self, known: &'a Leadership) -> BoxFuture<'a, ()>;
    fn snapshot(&self) -> BoxFuture<'_, Result<(), Fault>>;
    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex>;
    fn trim(&self, upto: LogIndex) -> BoxFuture<'_, ()>;
    fn bookmark(&self, upto: LogIndex) -> Result<Option<Bytes>, Fault>;
    fn note_backup(&self, dir: &Path, bookmark: Bytes);
    fn failed(&self) -> BoxFuture<'_, Fault>;
}

impl<L: Log> DynLog for L {
    fn append(self: Arc<Self>, entry: Bytes) -> BoxFuture<'static, Result<LogIndex, AppendError>> {
        Box::pin(async move { Log::append(&*self, entry).await })
    }

    fn prefers_serial_appends(&self) -> bool {
        Log::prefers_serial_appends(self)
    }

    fn term(&self) -> u64 {
        Log::term(self)
    }

    fn leadership(&self) -> Leadership {
        Log::leadership(self)
    }

    fn leadership_changed<'a>(&'a self, known: &'a Leadership) -> BoxFuture<'a, ()> {
        Box::pin(Log::leadership_changed(self, known))
    }

    fn snapshot(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(Log::snapshot(self))
    }

    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex> {
        Log::trim_limit(self, checkpoint, kept_bytes)
    }

    fn trim(&self, upto: LogIndex) -> BoxFuture<'_, ()> {
        Box::pin(Log::trim(self, upto))
    }

    fn bookmark(&self, upto: LogIndex) -> Result<Option<Bytes>, Fault> {
        Log::bookmark(self, upto)
    }

    fn note_backup(&self, dir: &Path, bookmark: Bytes) {
        Log::note_backup(self, dir, bookmark);
    }

    fn failed(&self) -> BoxFuture<'_, Fault> {
        Box::pin(Log::failed(self))
    }
}
