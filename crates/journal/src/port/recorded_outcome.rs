use std::sync::Arc;

use bytes::Bytes;
use catga_core::MessageId;

/// The recorded answer of an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedOutcome {
    /// The id of the command that counted. A call with the same idempotency key may have another
    /// id.
    pub message_id: MessageId,
    /// True for a rejection; `payload` is then the domain error.
    pub refused: bool,
    /// The encoded reply or rejection.
    pub payload: Bytes,
    /// None if the command had no past schemas, or an earlier build has recorded the answer.
    pub version: Option<crate::AnswerVersion>,
    /// The tenant of the command that counted. Peers do not send it.
    pub tenant: Option<Arc<str>>,
}
