//! Upcasts or refuses a command of a peer, and an answer of a peer or of the journal, that has another version.
//!
//! Earlier builds send and record no versions. Their payloads are read only if all schemas that decode them agree.
//! A command that no past schema can have written proves that its sender and its handler had the current version.

mod added_fields;

use std::panic::catch_unwind;
use std::sync::{LazyLock, OnceLock};

use bytes::Bytes;
use catga_core::{Answer, Failure, Fault, FaultCode, Format, Offset, Outcome, ReadPast, Request};
use catga_journal::failpoints::Failpoint;
use catga_journal::{AnswerVersion, RecordedOutcome};

use self::added_fields::has_added_field;
use super::outcome::unreadable_outcome;
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::admission::AdmittedCommand;
use crate::command::forward::SentVersion;
use crate::command::releases::peer_fields::build_of;
use crate::command::schemas::{unversioned, upcast};

/// The past schemas of one command, and its [build](build_of). All methods take that command as `M`.
pub(crate) struct CommandVersions(LazyLock<PastVersions>, OnceLock<u64>);

/// The versions that have a past schema, ascending. Finding them takes long if a version is a date.
struct PastVersions {
    commands: Vec<u32>,
    replies: Vec<u32>,
}

impl CommandVersions {
    pub(crate) fn of<M: Request>() -> Self {
        Self(
            LazyLock::new(|| PastVersions {
                commands: (1..M::VERSION).filter(|it| M::past_command(*it).is_some()).collect(),
                replies: (1..M::VERSION).filter(|it| M::past_reply(*it).is_some()).collect(),
            }),
            OnceLock::new(),
        )
    }

    pub(crate) fn build<M: Request>(&self, node: &NodeContext) -> u64 {
        *self.1.get_or_init(|| build_of::<M>(node))
    }

    /// True if a peer with `build` certainly has the types of this node.
    pub(crate) fn is_own_build<M: Request>(&self, node: &NodeContext, build: u64) -> bool {
        build != 0 && build == self.build::<M>(node)
    }

    /// The version with which `payload` is sent to a peer.
    pub(crate) fn sent<M: Request>(&self, payload: &Bytes, build: u64) -> SentVersion {
        let is_ambiguous = self.has_past::<M>() && self.unversioned_command::<M>(payload).is_err();
        SentVersion { version: M::VERSION, is_ambiguous, build }
    }

    /// The `payload` that a peer has sent with `version`, in the current schema.
    ///
    /// # Errors
    /// When it cannot be upcast, or the peer could not read the reply.
    pub(super) fn received<M: Request>(
        &self,
        version: u32,
        payload: &Bytes,
    ) -> Result<Bytes, Fault> {
        let is_current = version == M::VERSION || Failpoint::PastVersionAsCurrent.is_active();
        if is_current || (version == 0 && self.is_only_current::<M>(payload)) {
            return Ok(payload.clone());
        }
        if version == 0 {
            let read = self.unversioned_command::<M>(payload);
            return read.map_err(|why| refused::<M>(&format!("the caller's command {why}")));
        }
        let caller = format!("the caller has version {version}");
        if version < self.reply_since() {
            return Err(refused::<M>(&format!("{caller}, whose reply has another schema")));
        }
        let Some(read) = M::past_command(version) else {
            return Err(refused::<M>(&format!("{caller}, which is no past schema here")));
        };
        upcast::<M::Format, M>(read, payload).map_err(|why| {
            Fault::invalid(format!("cannot upcast `{}` from version {version}: {why}", M::NAME))
        })
    }

    /// Gives `call` the current version if its caller has sent none, and the `command` proves it.
    pub(super) fn infer_caller<M: Request>(&self, call: &mut AdmittedCommand<'_>, command: &[u8]) {
        if let Some(forwarded) = &mut call.forwarded
            && forwarded.version == 0
            && self.has_past::<M>()
            && self.is_only_current::<M>(command)
        {
            forwarded.version = M::VERSION;
        }
    }

    /// Fails if a caller that has sent no version might read `reply` as another value.
    pub(super) fn check_reply_to<M: Request>(
        &self,
        call: &AdmittedCommand<'_>,
        reply: &Bytes,
    ) -> Result<(), Fault> {
        if !self.has_past::<M>() || caller_version::<M>(call) != 0 {
            return Ok(());
        }
        let read = self.unversioned_reply::<M>(reply);
        read.map(drop).map_err(|why| refused::<M>(&format!("the caller's reply {why}")))
    }

    /// The versions of this node's answer to `call`; none if the command has no past schemas.
    #[inline]
    pub(super) fn of_answer<M: Request>(
        &self,
        call: &AdmittedCommand<'_>,
    ) -> Option<AnswerVersion> {
        self.has_past::<M>().then(|| AnswerVersion {
            handler: M::VERSION,
            reply_since: self.reply_since(),
            caller: caller_version::<M>(call),
        })
    }

    /// Decodes the answer to `command` in `outcome`, which is recorded at `recorded_at`, or not recorded if that is none.
    pub(crate) fn decode<M: Request>(
        &self,
        command: &[u8],
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Answer<M::Reply, M::Error> {
        let unreadable = |why: String| unreadable_outcome(M::NAME, outcome, recorded_at, &why);
        let undecodable = |error: catga_core::DecodeError| unreadable(error.to_string());
        let is_current = match outcome.version {
            Some(version) => version.handler == M::VERSION,
            None => self.is_only_current::<M>(command),
        };
        let payload = match (is_current, outcome.refused) {
            (true, _) => Ok(outcome.payload.clone()),
            (false, true) => rejection_without_data::<M::Format>(&outcome.payload),
            (false, false) => self.current_reply::<M>(outcome),
        };
        let payload = payload.map_err(unreadable)?;
        match outcome.refused {
            true => Err(Failure::Domain(
                outcome.rejection().decode::<M::Format, _>().map_err(undecodable)?,
            )),
            false => Ok(M::Format::decode_stored(&payload).map_err(undecodable)?),
        }
    }

    /// Replaces a `payload-mismatch` if the recorded command may have had another version. That fault advises a new
    /// key, which would execute the command twice if this call is a retry.
    pub(super) async fn check_mismatch<M: Request>(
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
        let caller = caller_version::<M>(call);
        let is_comparable = match commands.node.outcome(offset).await.map(|outcome| outcome.version)
        {
            Ok(Some(recorded)) => recorded.caller == caller,
            Ok(None) => !self.has_past::<M>() || caller == 1,
            Err(unread) => return unread,
        };
        if is_comparable {
            return fault;
        }
        let message = format!(
            "cannot compare this `{}` with the command that is recorded under its key at offset {offset}, \
             which may have had another version; check the state before you send a new command",
            M::NAME
        );
        Fault::new(FaultCode::Unreadable, message).with_outcome(Outcome::Unknown)
    }

    fn current_reply<M: Request>(&self, outcome: &RecordedOutcome) -> Result<Bytes, String> {
        let reply = &outcome.payload;
        let Some(AnswerVersion { handler, reply_since, .. }) = outcome.version else {
            let mut past = readers(&self.0.replies, M::past_reply);
            past.retain(|read| !has_added_field::<M::Format, _>(*read, reply));
            return unversioned::<M::Format, _>(past, reply).map_err(|why| format!("it {why}"));
        };
        match M::past_reply(handler) {
            Some(read) => upcast::<M::Format, _>(read, reply),
            None if reply_since > M::VERSION || handler < self.reply_since() => Err(format!(
                "it has the schema of version {handler}, and this release has version {}",
                M::VERSION
            )),
            None => Ok(reply.clone()),
        }
    }

    fn unversioned_command<M: Request>(&self, payload: &Bytes) -> Result<Bytes, String> {
        unversioned::<M::Format, M>(readers(&self.0.commands, M::past_command), payload)
    }

    fn unversioned_reply<M: Request>(&self, reply: &Bytes) -> Result<Bytes, String> {
        unversioned::<M::Format, _>(readers(&self.0.replies, M::past_reply), reply)
    }

    /// True if no past version can have written `command`. One that has only a past reply has the current schema of the
    /// command.
    fn is_only_current<M: Request>(&self, command: &[u8]) -> bool {
        if !self.has_past::<M>() {
            return true;
        }
        // A panic comes from the conversion, so that schema did decode the payload.
        let fails = |read: ReadPast<M>| {
            catch_unwind(|| read(command).is_err()).unwrap_or(false)
                || has_added_field::<M::Format, M>(read, command)
        };
        let mut versions = self.0.commands.iter().chain(&self.0.replies);
        versions.all(|version| M::past_command(*version).is_some_and(fails))
    }

    /// Free for a command that has never changed.
    #[inline]
    fn has_past<M: Request>(&self) -> bool {
        M::VERSION > 1 && !(self.0.commands.is_empty() && self.0.replies.is_empty())
    }

    fn reply_since(&self) -> u32 {
        self.0.replies.last().map_or(0, |past| past + 1)
    }
}

fn readers<T>(versions: &[u32], past: fn(u32) -> Option<ReadPast<T>>) -> Vec<ReadPast<T>> {
    versions.iter().copied().filter_map(past).collect()
}

fn caller_version<M: Request>(call: &AdmittedCommand<'_>) -> u32 {
    call.forwarded.as_ref().map_or(M::VERSION, |forwarded| forwarded.version)
}

/// Rejections have no past schemas. Only a variant without fields certainly means the same in another version.
fn rejection_without_data<F: Format>(payload: &Bytes) -> Result<Bytes, String> {
    match F::decode::<String>(payload).is_ok() || F::decode::<()>(payload).is_ok() {
        true => Ok(payload.clone()),
        false => Err("it has fields, and may belong to another version of the command".to_owned()),
    }
}

#[cold]
fn refused<M: Request>(why: &str) -> Fault {
    let message = format!(
        "a node with version {} of `{}` has not run it: {why}; finish the upgrade of all nodes",
        M::VERSION,
        M::NAME
    );
    Fault::new(FaultCode::UpgradePending, message)
}

#[cfg(test)]
mod tests {
    use catga_core::{CommandKind, DecodeError, EncodeError, Message, NoError};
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
        let read = CommandVersions::of::<M>().received::<M>(version, &payload.into());
        read.map_err(|fault| fault.code())
    }

    #[test]
    fn command_without_a_version_runs_unless_it_has_two_meanings() {
        assert_eq!(received::<Pay<1>>(0, "5"), Ok("5".into()));
        assert_eq!(received::<Pay<2>>(0, "5"), Ok("5".into()));
        assert_eq!(received::<Pay<3>>(0, "500"), Ok("500".into()));
        assert_eq!(received::<Pay<3>>(0, "5"), Err(FaultCode::UpgradePending));
        let sent = |payload: &'static str| {
            CommandVersions::of::<Pay<3>>().sent::<Pay<3>>(&payload.into(), 0).is_ambiguous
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
