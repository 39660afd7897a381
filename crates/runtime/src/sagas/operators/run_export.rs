//! Exports the current run of a saga for an [incident file](super::incident), and replays such a run.
//!
//! For example, an operator exports a saga that has paused in production. A developer replays the run in a test, to see
//! whether a changed function can go on with it. A replay runs no step.

use std::sync::Arc;

use catga_vocabulary::{Fault, FaultCode};

use super::incident::IncidentRun;
use crate::command::catalog::Catalog;
use crate::command::stored::decode;
use crate::sagas::records::event::{SagaChange, SagaEvent};
use crate::sagas::records::instance::Instance;
use crate::sagas::replay::check::check;
use crate::sagas::{PREFIX, SagaHandle, SagaId};

impl SagaHandle<'_> {
    /// Reads the current run as it is stored, for an incident file.
    ///
    /// # Errors
    /// `forgotten` if retention has removed the steps of the saga.
    #[doc(hidden)]
    pub async fn export(&self) -> Result<IncidentRun, Fault> {
        let node = &self.sagas.scheduler.node;
        let saga = self.load().await?;
        let stream = saga.id.stream();
        let record = &saga.record;

        let mut events = node.journal.stream_after(stream, record.run_start).await?.events;
        // The saga may have advanced since it was loaded.
        events.retain(|event| event.meta.version <= record.version);
        let is_forgotten =
            events.first().is_none_or(|first| first.meta.version > record.run_start + 1);
        if is_forgotten {
            let why = format!("the steps of saga {} are forgotten (`limits.ended_sagas`)", saga.id);
            return Err(Fault::new(FaultCode::Forgotten, why));
        }

        let mut reason = record.block.as_ref().map(|block| block.reason.clone());
        if let Some(reason) = &mut reason {
            node.error_texts.show(reason);
        }
        let events = events.into_iter().map(|event| event.payload).collect();
        Ok(IncidentRun { stream: stream.clone(), reason, events })
    }
}

/// The warnings of a replay, or the reason for which the saga would pause.
type Replay = Result<Vec<String>, String>;

/// Replays `run` with the functions in `catalog`, in the same way as a starting node checks its open sagas.
///
/// # Errors
/// When the run cannot be decoded.
pub(crate) fn replay_run(catalog: Catalog, run: &IncidentRun) -> Result<Replay, Fault> {
    let catalog = &Arc::new(catalog);
    let damaged = |why| Fault::new(FaultCode::Unreadable, format!("{}: {why}", run.stream));
    let name = run.stream.as_str().strip_prefix(PREFIX).ok_or_else(|| damaged("it is no saga"))?;
    let mut saga = Instance::of_record(SagaId::named(name), None);
    if run.events.is_empty() {
        return Err(damaged("the run has no events"));
    }

    let mut warnings = Vec::new();
    // Pass no build id (`None`).
    let mut replay = |saga: &Instance| check(catalog, saga, None, &mut warnings);
    let mut before_end = Ok(());
    for (index, payload) in run.events.iter().enumerate() {
        let event: SagaEvent = decode(&run.stream, payload)?;
        let is_first = index == 0;
        let begins_run = matches!(event.change, Some(SagaChange::Began(_)));
        if is_first != begins_run {
            return Err(damaged("the events are not those of one run"));
        }

        // `check` does not replay a function that has ended. So the run is also checked as it was just before its end.
        if matches!(event.change, Some(SagaChange::Answered(_) | SagaChange::Continued(_))) {
            before_end = before_end.and(replay(&saga));
        }
        let unknown =
            || damaged("an event is unknown; use the release of the node that exported it");
        saga.history.apply(event).ok_or_else(unknown)?;
    }

    let checked = before_end.and(replay(&saga));
    Ok(checked.map(|()| warnings))
}
