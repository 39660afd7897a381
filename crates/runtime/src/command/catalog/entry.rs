//! Declares what the [`Catalog`](super::Catalog) holds for one command: the kind of its handler, its schemas, and the
//! functions that read its encoded payloads.

use std::sync::LazyLock;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::saga::{Driver, SagaInfo};
use catga_vocabulary::{Context, EncodedCommand, EncodedRejection, Fault, Offset};

use super::AttemptResult;
use crate::base::attempt_failure::AttemptFailure;
use crate::command::jobs::CurrentWork;
use crate::command::read_models::Views;
use crate::command::releases::catalog::AnswerTypes;
use crate::command::schemas::CommandSchemas;

/// Runs a handler that takes no `Tx`, once. The arguments are the encoded command, its context, the offset that the
/// views of the service must reach first, and the work item that runs the command.
type RunPlain =
    dyn Fn(Bytes, Context, Offset, CurrentWork) -> BoxFuture<'static, PlainAttempt> + Send + Sync;

/// The result of one attempt by a handler that takes no `Tx`.
pub(crate) enum PlainAttempt {
    Ended(AttemptResult),
    /// The handler has done its work, but its reply cannot be encoded, for this reason.
    UnreadableReply(AttemptFailure),
}

impl PlainAttempt {
    /// The result for the step of a saga, which cannot go on without the reply.
    pub(crate) fn for_step(self) -> AttemptResult {
        match self {
            Self::Ended(result) => result,
            Self::UnreadableReply(error) => Err(error),
        }
    }
}

/// Creates the `Driver`, which runs a saga's function, from the encoded command that starts the saga.
pub(super) type StartSaga = dyn Fn(Bytes, SagaInfo) -> Driver + Send + Sync;

/// How a work item runs a command.
pub(crate) enum Handler {
    /// A handler with a `Tx`. It runs through a [`JoinedHandler`](super::JoinedHandler), which is not stored here
    /// because it can be created only once the journal is open.
    Durable,
    /// A handler without a `Tx`.
    Plain(Box<RunPlain>),
    Saga(SagaHandler),
    /// The handler is in another application.
    Imported(ImportedHandler),
}

/// Encodes the reply of a command from JSON that an operator has entered.
pub(super) type ReplyFromJson = fn(&str) -> Result<Bytes, Fault>;

/// Chooses the shard that runs a command, and returns that shard's application name; `None` if it is this application.
/// The argument is the encoded command, or `None` if this build cannot read the command.
pub(super) type ShardOfPayload = dyn Fn(Option<&[u8]>) -> Option<String> + Send + Sync;

/// A command that another application handles.
pub(crate) struct ImportedHandler {
    /// The name of that application. For a sharded application, this is the name that all its shards share.
    pub(crate) application: String,
    pub(super) reply_from_json: ReplyFromJson,
}

/// A command that one of several shards handles, depending on its key.
pub(super) struct ShardedHandler {
    pub(super) callee: Box<ShardOfPayload>,
    pub(super) reply_from_json: ReplyFromJson,
}

/// A command that starts a saga.
pub(crate) struct SagaHandler {
    pub(crate) start: Box<StartSaga>,
    /// The views of the saga's service, which the code in `saga.run` may read.
    pub(crate) views: Views,
    /// The name of the format of the results of `saga.run`.
    pub(super) call_format: &'static str,
}

/// The handler of one command, and the functions that read its encoded payloads and answers.
///
/// The function pointers hide the Rust types, since a work item knows its command only by name.
pub(crate) struct CatalogEntry {
    pub(crate) handler: Handler,
    /// Set if shards handle the command. `handler` then runs it only if its key belongs to this application.
    pub(super) sharded: Option<ShardedHandler>,
    /// The path of the command's Rust type. It is only compared and shown, and never stored.
    pub(super) rust_name: &'static str,
    /// The name of the format of the command and its answers.
    pub(super) format: &'static str,
    pub(super) answer_types: AnswerTypes,
    pub(crate) schemas: CommandSchemas,
    /// The first version with the current schema of the reply. It is computed lazily, since finding it means trying all
    /// past versions.
    pub(crate) reply_since: LazyLock<u32>,
    /// Checks that a payload of the current schema can be decoded.
    pub(super) check: fn(&[u8]) -> Result<(), String>,
    /// The text of an encoded rejection, or the reason why it cannot be decoded.
    pub(crate) rejection: fn(&EncodedRejection) -> String,
    /// The code of an encoded rejection; `None` if it cannot be decoded.
    pub(crate) rejection_code: fn(&EncodedRejection) -> Option<&'static str>,
    /// True if an encoded rejection is of the kind `Forbidden` or `Unauthenticated`.
    pub(crate) is_forbidden: fn(&EncodedRejection) -> bool,
    /// Encodes a command from JSON that an operator has entered.
    pub(crate) from_json: fn(&str) -> Result<EncodedCommand, Fault>,
}

impl CatalogEntry {
    pub(crate) fn is_sharded(&self) -> bool {
        self.sharded.is_some()
    }

    /// True if `command` was encoded from the very type that the handler takes.
    pub(crate) fn is_type_of(&self, command: &EncodedCommand) -> bool {
        command.rust_name == self.rust_name && command.schema == self.schemas.version
    }

    /// Checks a `command` that is about to be stored, and whose handler is then looked up by its name.
    pub(crate) fn check_type(&self, command: &EncodedCommand) -> Result<(), String> {
        self.check_sender(&command.name, command.rust_name, command.schema)
    }

    /// Fails if `sent` and the handler's type are two Rust types for the same `version` of the command `name`. Equal
    /// names and fields do not show that `billing::Cancel` means the same as `shipping::Cancel`.
    pub(crate) fn check_sender(&self, name: &str, sent: &str, version: u32) -> Result<(), String> {
        let handled = self.rust_name;
        if sent == handled || version != self.schemas.version {
            return Ok(());
        }
        Err(format!(
            "`{sent}` is sent as `{name}`, so the handler of `{handled}` would run it; give each its own `name`, or if \
             they are one command, send `{handled}`"
        ))
    }
}
