//! Upcasts or refuses a command of a peer, and an answer of a peer or of the journal, that has another version.
//!
//! Earlier builds send and record no versions. Their payloads are read only if all schemas that decode them agree.
//! A command that no past schema can have written proves that its sender and its handler had the current version.

mod added_fields;

use std::sync::OnceLock;

use bytes::Bytes;
use catga_core::{
    Answer, DecodeError, DomainError, Failure, Fault, FaultCode, Format, Offset, Outcome, Request,
    Wire,
};
use catga_journal::failpoints::Failpoint;
use catga_journal::{AnswerVersion, RecordedOutcome};

use self::added_fields::has_added_field;
use super::outcome::unreadable_outcome;
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::admission::{AdmittedCommand, PayloadHashes};
use crate::command::forward::SentVersion;
use crate::command::releases::{peer_fields, renamed_fields};
use crate::command::schemas::{CommandSchemas, PayloadSchemas};

/// The past schemas of one command, and the functions that compare its payloads with those of other builds.
pub(crate) struct CommandVersions {
    pub(super) name: &'static str,
    schemas: CommandSchemas,
    past: OnceLock<PastVersions>,
    build: OnceLock<u64>,
    build_of: fn(&NodeContext) -> u64,
    has_added_field: fn(&PayloadSchemas, u32, &[u8]) -> bool,
    rejection_without_data: fn(&Bytes) -> Result<Bytes, String>,
    pub(super) hashes: fn(&[u8]) -> PayloadHashes,
    pub(super) check_peer_command: fn(&NodeContext, &[u8]),
    pub(super) check_peer_answer: fn(&NodeContext, &RecordedOutcome),
    pub(super) check_stored_answer: fn(&NodeContext, &RecordedOutcome),
}

/// The versions that have a past schema, ascending.
struct PastVersions {
    commands: Vec<u32>,
    replies: Vec<u32>,
}

impl CommandVersions {
    pub(crate) fn of<M: Request>() -> Self {
        Self {
            name: M::NAME,
            schemas: CommandSchemas::of::<M>(),
            past: OnceLock::new(),
            build: OnceLock::new(),
            build_of: peer_fields::build_of::<M>,
            has_added_field: has_added_field::<M::Format>,
            rejection_without_data: rejection_without_data::<M::Format>,
            hashes: PayloadHashes::of::<M::Format>,
            check_peer_command: peer_fields::check_command::<M>,
            check_peer_answer: peer_fields::check_answer::<M>,
            check_stored_answer: renamed_fields::check_answer::<M>,
        }
    }

    pub(crate) fn build(&self, node: &NodeContext) -> u64 {
        *self.build.get_or_init(|| (self.build_of)(node))
    }

    /// True if a peer with `build` certainly has the types of this node.
    pub(crate) fn is_own_build(&self, node: &NodeContext, build: u64) -> bool {
        build != 0 && build == self.build(node)
    }

    /// The version with which `payload` is sent to a peer.
    pub(crate) fn sent(&self, payload: &Bytes, build: u64) -> SentVersion {
        let is_ambiguous = self.has_past() && self.unversioned_command(payload).is_err();
        SentVersion { version: self.schemas.version, is_ambiguous, build }
    }

    /// The `payload` that a peer has sent with `version`, in the current schema.
    ///
    /// # Errors
    /// When it cannot be upcast, or the peer could not read the reply.
    pub(super) fn received(&self, version: u32, payload: &Bytes) -> Result<Bytes, Fault> {
        let is_current =
            version == self.schemas.version || Failpoint::PastVersionAsCurrent.is_active();
        if is_current || (version == 0 && self.is_only_current(payload)) {
            return Ok(payload.clone());
        }
        if version == 0 {
            let read = self.unversioned_command(payload);
            return read.map_err(|why| self.refused(&format!("the caller's command {why}")));
        }
        let caller = format!("the caller has version {version}");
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

    /// Gives `call` the current version if its caller has sent none, and the `command` proves it.
    pub(super) fn infer_caller(&self, call: &mut AdmittedCommand<'_>, command: &[u8]) {
        if let Some(forwarded) = &mut call.forwarded
            && forwarded.version == 0
            && self.has_past()
            && self.is_only_current(command)
        {
            forwarded.version = self.schemas.version;
        }
    }

    /// Fails if a caller that has sent no version might read `reply` as another value.
    pub(super) fn check_reply_to(
        &self,
        call: &AdmittedCommand<'_>,
        reply: &Bytes,
    ) -> Result<(), Fault> {
        if !self.has_past() || self.caller_version(call) != 0 {
            return Ok(());
        }
        let read = self.schemas.reply.unversioned(&self.past().replies, reply);
        read.map(drop).map_err(|why| self.refused(&format!("the caller's reply {why}")))
    }

    /// The versions of this node's answer to `call`; none if the command has no past schemas.
    #[inline]
    pub(super) fn of_answer(&self, call: &AdmittedCommand<'_>) -> Option<AnswerVersion> {
        self.has_past().then(|| AnswerVersion {
            handler: self.schemas.version,
            reply_since: self.reply_since(),
            caller: self.caller_version(call),
        })
    }

    /// Decodes the answer to `command` in `outcome`, which is recorded at `recorded_at`, or not recorded if that is none.
    pub(crate) fn decode<M: Request>(
        &self,
        command: &[u8],
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Answer<M::Reply, M::Error> {
        self.decode_as::<M::Format, _, _>(command, outcome, recorded_at)
    }

    /// Shared by the commands with the same types of answer.
    fn decode_as<F: Format, R: Wire, E: DomainError>(
        &self,
        command: &[u8],
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Answer<R, E> {
        let payload = self.current_answer(command, outcome, recorded_at)?;
        let undecodable = |error: DecodeError| {
            unreadable_outcome(self.name, outcome, recorded_at, &error.to_string())
        };
        match outcome.refused {
            true => {
                Err(Failure::Domain(outcome.rejection().decode::<F, _>().map_err(undecodable)?))
            }
            false => Ok(F::decode_stored(&payload).map_err(undecodable)?),
        }
    }

    /// The payload of `outcome` in the current schema.
    fn current_answer(
        &self,
        command: &[u8],
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Result<Bytes, Fault> {
        let is_current = match outcome.version {
            Some(version) => version.handler == self.schemas.version,
            None => self.is_only_current(command),
        };
        let payload = match (is_current, outcome.refused) {
            (true, _) => Ok(outcome.payload.clone()),
            (false, true) => (self.rejection_without_data)(&outcome.payload),
            (false, false) => self.current_reply(outcome),
        };
        payload.map_err(|why| unreadable_outcome(self.name, outcome, recorded_at, &why))
    }

    /// Replaces a `payload-mismatch` if the recorded command may have had another version. That fault advises a new
    /// key, which would execute the command twice if this call is a retry.
    pub(super) async fn check_mismatch(
        &self,
        commands: &Commands,
        call: &AdmittedCommand<'_>,
        fault: Fault,
    ) -> Fault {
        if fault.code() != FaultCode::PayloadMismatch || call.joined.is_some() {
            return fault;
        }
        let Ok(Some((offset, _))) =
            commands.node.journal.recorded(call.id, call.key.as_ref()).await
        else {
            return fault;
        };
        let caller = self.caller_version(call);
        let is_comparable = match commands.node.outcome(offset).await.map(|outcome| outcome.version)
        {
            Ok(Some(recorded)) => recorded.caller == caller,
            Ok(None) => !self.has_past() || caller == 1,
            Err(unread) => return unread,
        };
        if is_comparable {
            return fault;
        }
        let message = format!(
            "cannot compare this `{}` with the command that is recorded under its key at offset {offset}, \
             which may have had another version; check the state before you send a new command",
            self.name
        );
        Fault::new(FaultCode::Unreadable, message).with_outcome(Outcome::Unknown)
    }

    fn current_reply(&self, outcome: &RecordedOutcome) -> Result<Bytes, String> {
        let schemas = self.schemas.reply;
        let reply = &outcome.payload;
        let Some(AnswerVersion { handler, reply_since, .. }) = outcome.version else {
            let mut past = self.past().replies.clone();
            past.retain(|version| !(self.has_added_field)(schemas, *version, reply));
            return schemas.unversioned(&past, reply).map_err(|why| format!("it {why}"));
        };
        if (schemas.has_past)(handler) {
            return schemas.upcast(Some(handler), reply);
        }
        let own = self.schemas.version;
        if reply_since > own || handler < self.reply_since() {
            return Err(format!(
                "it has the schema of version {handler}, and this release has version {own}"
            ));
        }
        Ok(reply.clone())
    }

    fn unversioned_command(&self, payload: &Bytes) -> Result<Bytes, String> {
        self.schemas.command.unversioned(&self.past().commands, payload)
    }

    /// True if no past version can have written `command`. One that has only a past reply has the current schema of the
    /// command.
    fn is_only_current(&self, command: &[u8]) -> bool {
        if !self.has_past() {
            return true;
        }
        let schemas = self.schemas.command;
        let past = self.past();
        past.commands.iter().chain(&past.replies).all(|&version| {
            (schemas.has_past)(version)
                && (!schemas.decodes(version, command)
                    || (self.has_added_field)(schemas, version, command))
        })
    }

    /// Free for a command that has never changed.
    #[inline]
    fn has_past(&self) -> bool {
        self.schemas.version > 1
            && !(self.past().commands.is_empty() && self.past().replies.is_empty())
    }

    fn reply_since(&self) -> u32 {
        self.past().replies.last().map_or(0, |past| past + 1)
    }

    fn past(&self) -> &PastVersions {
        self.past.get_or_init(|| PastVersions {
            commands: self.schemas.command.past_versions(),
            replies: self.schemas.reply.past_versions(),
        })
    }

    fn caller_version(&self, call: &AdmittedCommand<'_>) -> u32 {
        call.forwarded.as_ref().map_or(self.schemas.version, |forwarded| forwarded.version)
    }

    #[cold]
    fn refused(&self, why: &str) -> Fault {
        let message = format!(
            "a node with version {} of `{}` has not run it: {why}; finish the upgrade of all nodes",
            self.schemas.version, self.name
        );
        Fault::new(FaultCode::UpgradePending, message)
    }
}

/// Rejections have no past schemas. Only a variant without fields certainly means the same in another version.
fn rejection_without_data<F: Format>(payload: &Bytes) -> Result<Bytes, String> {
    match F::decode::<String>(payload).is_ok() || F::decode::<()>(payload).is_ok() {
        true => Ok(payload.clone()),
        false => Err("it has fields, and may belong to another version of the command".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use catga_core::{CommandKind, EncodeError, Message, NoError, ReadPast};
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

    /// An amount in cents. Its past schema has euros, and at most 255.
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
            let read: ReadPast<Self> = |it| Ok(Self(u64::from(Json::decode::<u8>(it)?) * 100));
            (VERSION == 3 && schema == 2).then_some(read)
        }
    }

    fn received<M: Request>(version: u32, payload: &'static str) -> Result<Bytes, FaultCode> {
        let read = CommandVersions::of::<M>().received(version, &payload.into());
        read.map_err(|fault| fault.code())
    }

    #[test]
    fn command_without_a_version_runs_unless_it_has_two_meanings() {
        assert_eq!(received::<Pay<1>>(0, "5"), Ok("5".into()));
        assert_eq!(received::<Pay<2>>(0, "5"), Ok("5".into()));
        assert_eq!(received::<Pay<3>>(0, "500"), Ok("500".into()));
        assert_eq!(received::<Pay<3>>(0, "5"), Err(FaultCode::UpgradePending));
        let sent = |payload: &'static str| {
            CommandVersions::of::<Pay<3>>().sent(&payload.into(), 0).is_ambiguous
        };
        assert_eq!((sent("500"), sent("5")), (false, true));
    }

    #[test]
    fn command_of_another_version_needs_a_past_schema() {
        assert_eq!(received::<Pay<3>>(2, "5"), Ok("500".into()));
        for version in [1, 4] {
            assert_eq!(received::<Pay<3>>(version, "5"), Err(FaultCode::UpgradePending));
        }
    }
}
