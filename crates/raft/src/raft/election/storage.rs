use std::io;

use openraft::OptionalSend;
use openraft::alias::EntryOf;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};

use super::Election;
use crate::{LogId, TypeConfig, Vote};

/// A log that tells the [`Election`] which vote it saves.
pub(crate) struct ObservedVotes<S> {
    pub(crate) log: S,
    pub(crate) election: Election,
}

impl<S: RaftLogStorage<TypeConfig>> RaftLogStorage<TypeConfig> for ObservedVotes<S> {
    type LogReader = S::LogReader;

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.election.saving(vote);
        self.log.save_vote(vote).await?;
        self.election.saved(vote);
        Ok(())
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.log.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.log.get_log_reader().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.log.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.log.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.log.append(entries, flushed).await
    }

    async fn truncate_after(&mut self, kept: Option<LogId>) -> io::Result<()> {
        self.log.truncate_after(kept).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.log.purge(upto).await
    }
}
