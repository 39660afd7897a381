//! Converts commands and answers between the versions of a command, or refuses them if they could be misread.
//!
//! During an upgrade, a peer may send version 1 of a command to a node that has version 2. The node then *upcasts* the
//! payload, by the past schema that the program declares for version 1. The same applies to an answer that a peer has
//! sent, or that an earlier release has recorded in the journal.
//!
//! An answer has no version if its handler had version 1, or if an earlier release of Catga has recorded it. Such a reply
//! is read only if all schemas that decode it agree on its value.
//!
//! The receiver refuses a caller that could not read the reply. Converting the response would not be enough, since the
//! caller may read the answer from its own journal.

use std::any::TypeId;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::OnceLock;

use bytes::Bytes;
use catga_journal::failpoints::Failpoint;
use catga_journal::{AnswerVersion, RecordedOutcome};
use catga_vocabulary::{
    Answer, DecodeError, DomainError, Failure, Fault, FaultCode, Format, Offset, Request, Schema,
    Wire,
};

use super::faults::unreadable_outcome;
use crate::base::context::NodeContext;
use crate::command::admission::AdmittedCommand;
use crate::command::admission::stored_shapes::ShapeMark;
use crate::command::forward::SentVersion;
use crate::command::schemas::CommandSchemas;

/// The schemas of one command type, and the functions that compare its payloads with those of other builds.
///
/// The function pointers hide the Rust type of the command, so that the methods are compiled once for all commands.
pub(crate) struct CommandVersions {
    pub(super) name: &'static str,
    pub(super) schemas: CommandSchemas,
    pub(super) shape: ShapeMark,
    /// Computed lazily, since finding the past schemas means trying every lower version number.
    past: OnceLock<PastVersions>,
    /// Caches the result of `build_of`.
    build: OnceLock<u64>,
    build_of: fn(&NodeContext) -> u64,
    rejection_without_data: fn(&Bytes) -> Result<Bytes, String>,
}

/// The versions for which the program declares a past schema, in ascending order.
struct PastVersions {
    commands: Vec<u32>,
    replies: Vec<u32>,
}

impl CommandVersions {
    pub(crate) fn of<M: Request>() -> Self {
        Self {
            name: M::NAME,
            schemas: CommandSchemas::of::<M>(),
            shape: ShapeMark::new(Schema::of_command::<M>()),
            past: OnceLock::new(),
            build: OnceLock::new(),
            build_of: build_of::<M>,
            rejection_without_data: rejection_without_data::<M::Format>,
        }
    }

    /// A hash of this node's executable and of the command's type; zero if the host does not know its build.
    pub(crate) fn build(&self, node: &NodeContext) -> u64 {
        *self.build.get_or_init(|| (self.build_of)(node))
    }

    /// True if a peer that has sent `build` certainly has the same Rust types as this node.
    pub(crate) fn is_own_build(&self, node: &NodeContext, build: u64) -> bool {
        build != 0 && build == self.build(node)
    }

    /// The version information that accompanies a command to a peer.
    pub(crate) fn sent(&self, node: &NodeContext) -> SentVersion {
        SentVersion { version: self.schemas.version, build: self.build(node) }
    }

    /// Upcasts the command `payload`, which a peer has sent with `version`, to the current schema.
    ///
    /// # Errors
    /// When the payload cannot be upcast, or the peer could not read the reply.
    pub(super) fn received(&self, version: u32, payload: &Bytes) -> Result<Bytes, Fault> {
        if version == self.schemas.version || Failpoint::PastVersionAsCurrent.is_active() {
            return Ok(payload.clone());
        }

        let caller = format!("the caller has version {version}");
        // Refuse the command if the reply's schema has changed since the peer's version. Converting the reply for the
        // peer would not be enough, since the peer may also read the recorded reply from its own journal.
        if version < self.reply_since() {
            return Err(self.refused(&format!("{caller}, whose reply has another schema")));
        }
        if !(self.schemas.command.has_past)(version) {
            return Err(self.refused(&format!("{caller}, which is no past schema here")));
        }
        self.schemas.command.upcast(Some(version), payload).map_err(|why| {
            Fault::invalid(format!("cannot upcast `{}` from version {version}: {why}", self.name))
        })
    }

    /// The versions that are recorded or sent with this node's answer to `call`; `None` for version 1.
    #[inline]
    pub(super) fn of_answer(&self, call: &AdmittedCommand<'_>) -> Option<AnswerVersion> {
        (self.schemas.version > 1).then(|| AnswerVersion {
            handler: self.schemas.version,
            reply_since: self.reply_since(),
            caller: self.caller_version(call),
        })
    }

    /// Decodes the answer `outcome`. `recorded_at` is its offset; `None` if the answer is not recorded.
    pub(crate) fn decode<M: Request>(
        &self,
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Answer<M::Reply, M::Error> {
        self.decode_as::<M::Format, _, _>(outcome, recorded_at)
    }

    /// Implements [`decode`](Self::decode). It does not depend on the type of the command, so commands with the same
    /// types of reply and rejection share its code.
    fn decode_as<F: Format, R: Wire, E: DomainError>(
        &self,
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Answer<R, E> {
        let payload = self.current_answer(outcome, recorded_at)?;
        let undecodable = |error: DecodeError| {
            unreadable_outcome(self.name, outcome, recorded_at, &error.to_string())
        };
        if outcome.refused {
            Err(Failure::Domain(outcome.rejection().decode::<F, _>().map_err(undecodable)?))
        } else {
            Ok(F::decode_stored(&payload).map_err(undecodable)?)
        }
    }

    /// Converts the reply or the rejection in `outcome` to the current schema.
    fn current_answer(
        &self,
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Result<Bytes, Fault> {
        let is_current = match outcome.version {
            Some(version) => version.handler == self.schemas.version,
            None => !self.has_past(),
        };
        let payload = if is_current {
            Ok(outcome.payload.clone())
        } else if outcome.refused {
            (self.rejection_without_data)(&outcome.payload)
        } else {
            self.current_reply(outcome)
        };
        payload.map_err(|why| unreadable_outcome(self.name, outcome, recorded_at, &why))
    }

    /// Upcasts the reply in `outcome`, whose handler may have had another version. The error says why that is
    /// impossible.
    fn current_reply(&self, outcome: &RecordedOutcome) -> Result<Bytes, String> {
        let schemas = self.schemas.reply;
        let reply = &outcome.payload;
        let Some(AnswerVersion { handler, reply_since, .. }) = outcome.version else {
            // The version is unknown, so all schemas that can have written the reply must agree on its value.
            let agreed = schemas.unversioned(&self.past().replies, reply);
            return agreed.map_err(|why| format!("it {why}"));
        };
        if (schemas.has_past)(handler) {
            return schemas.upcast(Some(handler), reply);
        }

        // Without a past schema, the reply is readable only if its schema has not changed between the two versions.
        let own = self.schemas.version;
        let has_newer_schema = reply_since > own;
        if has_newer_schema || handler < self.reply_since() {
            return Err(format!(
                "it has the schema of version {handler}, and this release has version {own}"
            ));
        }
        Ok(reply.clone())
    }

    /// True if the command or its reply has a past schema. For a command of version 1, this costs only one comparison.
    #[inline]
    fn has_past(&self) -> bool {
        self.schemas.version > 1
            && !(self.past().commands.is_empty() && self.past().replies.is_empty())
    }

    /// The first version that has the current schema of the reply; zero if that schema has never changed.
    fn reply_since(&self) -> u32 {
        self.past().replies.last().map_or(0, |past| past + 1)
    }

    fn past(&self) -> &PastVersions {
        self.past.get_or_init(|| PastVersions {
            commands: self.schemas.command.past_versions(),
            replies: self.schemas.reply.past_versions(),
        })
    }

    /// The caller's version of the command. For a forwarded command, it is the version that the peer has sent.
    /// Otherwise it is this node's version.
    fn caller_version(&self, call: &AdmittedCommand<'_>) -> u32 {
        call.forwarded.as_ref().map_or(self.schemas.version, |forwarded| forwarded.version)
    }

    /// The fault for a command of a peer that cannot run until all nodes are upgraded.
    #[cold]
    fn refused(&self, why: &str) -> Fault {
        let message = format!(
            "a node with version {} of `{}` has not run it: {why}; finish the upgrade of all nodes",
            self.schemas.version, self.name
        );
        Fault::new(FaultCode::UpgradePending, message)
    }
}

/// A hash of this node's executable and the type `M`; zero if the host does not know its build.
fn build_of<M: Request>(node: &NodeContext) -> u64 {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    node.host.build_id().map_or(0, |build| hasher.hash_one((build, TypeId::of::<M>())))
}

/// Accepts a rejection of another version only if it has no fields.
///
/// A program cannot declare past schemas for rejections. So only a bare variant, or a unit, certainly means the same in
/// another version.
fn rejection_without_data<F: Format>(payload: &Bytes) -> Result<Bytes, String> {
    let has_no_fields = F::decode::<String>(payload).is_ok() || F::decode::<()>(payload).is_ok();
    if has_no_fields {
        Ok(payload.clone())
    } else {
        Err("it has fields, and may belong to another version of the command".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::{CommandKind, EncodeError, Message, NoError, ReadPast};
    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};

    use super::*;

    struct Json;

    impl Format for Json {
        const NAME: &'static str = "json";

        fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
            serde_json::to_writer(out, value).map_err(EncodeError::new)
        }

        fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
            serde_json::from_slice(bytes).map_err(DecodeError::new)
        }
    }

    /// An amount in cents. The past schema has whole euros in a `u8`, so it decodes no amount above 255.
    #[derive(Serialize, Deserialize)]
    struct Pay<const VERSION: u32>(u64);

    impl<const VERSION: u32> Message for Pay<VERSION> {
        const NAME: &'static str = "pay";
        const VERSION: u32 = VERSION;
        type Format = Json;
    }

    impl<const VERSION: u32> Request for Pay<VERSION> {
        type Kind = CommandKind;
        type Reply = ();
        type Error = NoError;

        fn past_command(schema: u32) -> Option<ReadPast<Self>> {
            let read: ReadPast<Self> =
                |bytes| Ok(Self(u64::from(Json::decode::<u8>(bytes)?) * 100));
            (VERSION == 3 && schema == 2).then_some(read)
        }
    }

    fn received<M: Request>(version: u32, payload: &'static str) -> Result<Bytes, FaultCode> {
        let read = CommandVersions::of::<M>().received(version, &payload.into());
        read.map_err(|fault| fault.code())
    }

    #[test]
    fn command_of_another_version_needs_a_past_schema() {
        assert_eq!(received::<Pay<3>>(2, "5"), Ok("500".into()));
        for version in [1, 4] {
            assert_eq!(received::<Pay<3>>(version, "5"), Err(FaultCode::UpgradePending));
        }
    }
}
