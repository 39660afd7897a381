//! The cause that an effect passes on to the subscribers of its events, also to those of other applications.
//!
//! An effect without a caller has it as its answer. That of another application's job has it as an annotation.

use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine};
use catga_core::{EventMeta, Fault, FaultCode, Offset};
use catga_engine::{Effect, RecordWrite, RecordedAnswer};
use catga_journal::{Annotation, Journal};
use prost::Message;

use super::{Cause, CauseOfJob, RemoteCause};

/// Begins a cause that is recorded as an answer. No JSON or MessagePack has its first byte.
const MARK: &[u8] = b"\xc1catga.cause";

/// What an effect passes on.
pub(crate) enum PassedCause {
    /// Its events belong to this chain.
    Chain(Cause),
    /// It has the answer of a command, so its events begin a chain.
    OfCommand,
    /// It may be a copy.
    Unknown,
}

impl PassedCause {
    /// The answer for an effect without a caller.
    pub(crate) fn answer(cause: &Cause) -> RecordedAnswer {
        RecordedAnswer::Reply([MARK, &cause.encode_to_vec()].concat().into())
    }

    /// The write for the effect of another application's job; none if its events begin a chain.
    pub(crate) fn annotation(cause: &Cause) -> Option<RecordWrite> {
        let remote = cause.remote.as_deref().filter(|it| it.is_passed_on())?;
        let mut text = BASE64.encode(remote.encode_to_vec());
        if text.len() > Annotation::BYTES_MAX {
            text = BASE64.encode(remote.in_doubt().encode_to_vec());
        }
        Some(Annotation(text).to_write())
    }

    /// True if `effect` passes a chain on.
    pub(crate) fn is_in(effect: &Effect) -> bool {
        effect.answer.bytes().starts_with(MARK) || Annotation::of(&effect.records).is_some()
    }

    pub(crate) async fn read(journal: &dyn Journal, offset: Offset) -> Result<Self, Fault> {
        // Also without a causation, which a new cluster keeps only once it has activated its engine version.
        let (outcome, annotation) = match journal.annotated_outcome(offset).await {
            // A compaction has removed the answer.
            Err(fault) if fault.code() == FaultCode::Expired => return Ok(Self::Unknown),
            read => read?,
        };
        let of_job = || RemoteCause::decode(&*BASE64.decode(annotation?.0).ok()?).ok();
        let answered = outcome.payload.strip_prefix(MARK).and_then(|it| Cause::decode(it).ok());
        Ok(match answered.or_else(|| of_job().map(Cause::of_remote_job)) {
            Some(cause) => Self::Chain(cause),
            None if outcome.payload.is_empty() => Self::Unknown,
            None => Self::OfCommand,
        })
    }

    /// The cause for a copy of the event with `meta`; none if that begins a chain.
    pub(crate) async fn for_copy(
        journal: &dyn Journal,
        meta: &EventMeta,
    ) -> Result<Option<RemoteCause>, Fault> {
        let Self::Chain(cause) = Self::read(journal, meta.position.offset).await? else {
            return Ok(None);
        };
        let at_ms = meta.at.as_millis();
        let job = CauseOfJob { cause, began_ms: at_ms, recorded_ms: at_ms, ..Default::default() };
        job.to_remote(journal).await.map(Some)
    }
}
