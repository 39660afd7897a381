//! Records a [cause](super::cause) in an effect, so that the subscribers of the effect's events continue its chain.
//!
//! Suppose a subscriber of `Placed` records `Reserved`, and a subscriber of `Reserved` begins a saga. The saga must get
//! the events since `Placed`. So the effect with `Reserved` carries `Placed` as its cause. If another application
//! copies `Reserved`, the cause goes along, so that its subscribers continue the chain too.
//!
//! The cause is stored in one of two places:
//!
//! - Some effects have no caller to answer, such as those of subscribers and jobs. The cause then takes the place of
//!   the answer.
//! - An effect that answers another application's work item needs its answer. Its cause goes into an [`Annotation`], a
//!   text that the journal keeps beside the answer.

use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine};
use catga_engine::{Effect, RecordWrite, RecordedAnswer};
use catga_journal::{Annotation, Journal};
use catga_vocabulary::{EventMeta, Fault, FaultCode, Offset};
use prost::Message;

use super::cause::Cause;
use super::remote_cause::{CauseOfWork, RemoteCause};

/// The prefix of a cause that is recorded as an answer. No real answer can be mistaken for it, since neither JSON nor
/// MessagePack begins with the byte `0xc1`.
const MARK: &[u8] = b"\xc1catga.cause";

/// What a recorded effect says about the cause of its events.
pub(crate) enum PassedCause {
    /// The events belong to the chain of this cause.
    Chain(Cause),
    /// The effect has the answer of a command, so its events begin a new chain.
    OfCommand,
    /// The effect has neither a cause nor an answer. Its events may be copies from another application.
    Unknown,
}

impl PassedCause {
    /// Encodes `cause` as the answer of an effect that has no caller.
    pub(crate) fn answer(cause: &Cause) -> RecordedAnswer {
        RecordedAnswer::Reply([MARK, &cause.encode_to_vec()].concat().into())
    }

    /// Encodes `cause` as the annotation of an effect that answers a work item of another application.
    ///
    /// Returns `None` if the events of that effect begin a new chain.
    pub(crate) fn annotation(cause: &Cause) -> Option<RecordWrite> {
        let remote = cause.remote.as_deref().filter(|remote| remote.is_passed_on())?;
        let mut text = BASE64.encode(remote.encode_to_vec());
        if text.len() > Annotation::BYTES_MAX {
            text = BASE64.encode(remote.in_doubt().encode_to_vec());
        }
        Some(Annotation(text).to_write())
    }

    /// True if `effect` may carry a cause, in its answer or in an annotation.
    pub(crate) fn is_in(effect: &Effect) -> bool {
        effect.answer.bytes().starts_with(MARK) || Annotation::of(&effect.records).is_some()
    }

    /// Reads what the effect at `offset` says about the cause of its events.
    pub(crate) async fn read(journal: &dyn Journal, offset: Offset) -> Result<Self, Fault> {
        // Always read the effect's outcome, even if its events have no `causation` in their metadata. Such events may
        // still belong to a chain, since events from before engine version 4 lack that field.
        let (outcome, annotation) = match journal.annotated_outcome(offset).await {
            // A compaction has removed the answer.
            Err(fault) if fault.code() == FaultCode::Expired => return Ok(Self::Unknown),
            read => read?,
        };

        let cause = from_answer(&outcome.payload).or_else(|| from_annotation(annotation?));
        Ok(match cause {
            Some(cause) => Self::Chain(cause),
            None if outcome.payload.is_empty() => Self::Unknown,
            None => Self::OfCommand,
        })
    }

    /// The cause to send along when another application copies the event that `meta` describes.
    ///
    /// Returns `None` if the event begins a new chain.
    pub(crate) async fn for_copy(
        journal: &dyn Journal,
        meta: &EventMeta,
    ) -> Result<Option<RemoteCause>, Fault> {
        let Self::Chain(cause) = Self::read(journal, meta.position.offset).await? else {
            return Ok(None);
        };
        let at_ms = meta.at.as_millis();
        let work = CauseOfWork { cause, began_ms: at_ms, recorded_ms: at_ms, ..Default::default() };
        work.to_remote(journal).await.map(Some)
    }
}

/// Decodes what [`PassedCause::answer`] has encoded; `None` for any other answer.
fn from_answer(payload: &[u8]) -> Option<Cause> {
    let encoded = payload.strip_prefix(MARK)?;
    Cause::decode(encoded).ok()
}

/// Decodes what [`PassedCause::annotation`] has encoded; `None` if the annotation is not such a cause.
fn from_annotation(annotation: Annotation) -> Option<Cause> {
    let encoded = BASE64.decode(annotation.0).ok()?;
    let remote = RemoteCause::decode(&*encoded).ok()?;
    Some(Cause::of_remote_work(remote))
}
