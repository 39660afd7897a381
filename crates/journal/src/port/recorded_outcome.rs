use std::sync::Arc;

use bytes::Bytes;
use catga_engine::{Metadata, RecordWrite, RecordedAnswer};
use catga_vocabulary::{EncodedRejection, MessageId, StreamName};

/// An effect carries the code of its rejection as the deletion of a record that never exists, like an
/// [`AnswerVersion`](crate::AnswerVersion). A leader accepts only the records of the agenda from a follower.
const CODE_PREFIX: &str = "catga.agenda/rejection/";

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
    /// The code of a rejection, unless the stored effect lacks it.
    pub code: Option<Arc<str>>,
    /// None if the command had no past schemas, or the stored effect lacks the versions.
    pub version: Option<crate::AnswerVersion>,
    /// The caller of the command that counted. Peers do not send it.
    pub principal: Option<Arc<str>>,
    /// The tenant of the command that counted. Peers do not send it.
    pub tenant: Option<Arc<str>>,
}

impl RecordedOutcome {
    /// The answer, taken as a rejection.
    pub fn rejection(&self) -> EncodedRejection {
        EncodedRejection { payload: self.payload.clone(), code: self.code.clone() }
    }

    /// The write that an effect needs to carry the `code` of its rejection.
    pub fn code_write(code: &str) -> RecordWrite {
        RecordWrite { key: StreamName::from_stored([CODE_PREFIX, code].concat()), value: None }
    }

    /// The code in `write`, if that is a [`code_write`](Self::code_write).
    pub fn code_in(write: &RecordWrite) -> Option<&str> {
        write.key.as_str().strip_prefix(CODE_PREFIX)
    }

    /// The outcome of the effect with these parts.
    pub(crate) fn of(
        message_id: MessageId,
        answer: &RecordedAnswer,
        writes: &[RecordWrite],
        metadata: Option<&Metadata>,
    ) -> Self {
        let (refused, payload) = match answer {
            RecordedAnswer::None => (false, Bytes::new()),
            RecordedAnswer::Reply(payload) => (false, payload.clone()),
            RecordedAnswer::Rejection(payload) => (true, payload.clone()),
        };
        let code = writes.iter().find_map(Self::code_in);
        let version = crate::AnswerVersion::of(writes);
        let principal = metadata.and_then(|metadata| metadata.principal.clone());
        let tenant = metadata.and_then(|metadata| metadata.tenant.clone());
        Self { message_id, refused, payload, code: code.map(Arc::from), version, principal, tenant }
    }
}
