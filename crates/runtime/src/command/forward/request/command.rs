//! The request to run a command on another node.
//!
//! The sender encodes an [`OutgoingCommand`], and the receiver decodes a [`ForwardedCommand`]. Besides the payload and
//! the context, the request carries the values that the originating node has chosen, which stay the same in all
//! attempts: the message id, the time, and the key for new ids. So the handler sees the same values on whichever node
//! it runs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::{Context, HashKey, MessageId, ReceiptRecord, StreamName, Timestamp};

use crate::command::admission::{PayloadHashes, key_retention_ms};
use crate::command::forward::wire::{self, Body, Placement, encode};
use crate::command::ids::session::{KEPT_MAX, SessionAcks};
use crate::command::jobs::Cause;

/// A command that a peer has sent to this node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ForwardedCommand {
    pub(crate) name: String,
    pub(crate) payload: Bytes,
    /// The version of the command's schema.
    pub(crate) version: u32,
    /// Identifies the build of the sender; zero if unknown.
    pub(crate) build: u64,
    /// The hashes by which a retry of the command is recognized.
    pub(crate) hashes: PayloadHashes,
    /// For a command with `Private` fields: hashes that depend on the journal's secret. The effect records them in
    /// place of `hashes`, which would let a reader test guesses of those fields.
    pub(crate) keyed_hashes: Option<PayloadHashes>,
    /// The key for `tx.new_id()`.
    pub(crate) id_key: HashKey,
    pub(crate) id: MessageId,
    /// The wall time at the sender, which the handler sees as `tx.now()`.
    pub(crate) at: Timestamp,
    /// The message ids of the sender's session that will never be retried.
    pub(crate) acks: SessionAcks,
    /// The context of the call, with the message id and the remaining time filled in.
    pub(crate) context: Context,
    /// Set if a work item has called the command: the event or command that led to that item. The command's jobs
    /// inherit this cause.
    pub(crate) cause: Option<Box<Cause>>,
    pub(crate) placement: Placement,
    /// True if this node may reject the command early under overload.
    pub(crate) is_rejectable: bool,
}

/// A command that this node is about to send to a peer. [`ForwardedCommand`] explains the fields.
pub(crate) struct OutgoingCommand<'a> {
    pub(crate) name: &'a str,
    pub(crate) payload: &'a Bytes,
    pub(crate) version: SentVersion,
    pub(crate) hashes: PayloadHashes,
    pub(crate) keyed_hashes: Option<PayloadHashes>,
    pub(crate) id_key: HashKey,
    pub(crate) id: MessageId,
    pub(crate) at: Timestamp,
    pub(crate) acks: SessionAcks,
    pub(crate) context: &'a Context,
    pub(crate) cause: Option<Box<Cause>>,
    pub(crate) placement: Placement,
    pub(crate) is_rejectable: bool,
}

/// Tells the receiver of a command which schema and which build have written the payload.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SentVersion {
    /// The version of the command's schema.
    pub(crate) version: u32,
    /// Identifies the build of the sender; zero if unknown.
    pub(crate) build: u64,
}

impl OutgoingCommand<'_> {
    /// Encodes the request. `remaining` is the time until the deadline of the command.
    pub(crate) fn encode(self, remaining: Duration) -> Bytes {
        let context = self.context;
        let text = |text: &Option<Arc<str>>| text.as_ref().map(ToString::to_string);

        let command = wire::Command {
            name: self.name.to_owned(),
            payload: self.payload.clone(),
            id: Some(self.id.into()),
            at_ms: self.at.as_millis(),
            low_water: self.acks.low_water,
            kept: self.acks.kept,
            key: text(&context.key),
            key_retention_ms: key_retention_ms(context),
            correlation: text(&context.correlation),
            causation: context.causation.map(Into::into),
            principal: text(&context.principal),
            grants: context.grants.iter().map(str::to_owned).collect(),
            key_owner: text(&context.key_owner),
            key_scope: text(&context.request.key_scope),
            tenant: text(&context.tenant),
            occurrence_ms: context.occurrence_ms,
            trace: context.trace.map(Into::into),
            trace_state: text(&context.trace_state),
            after: context.after.map(Into::into),
            hashes: Some(self.hashes),
            keyed_hashes: self.keyed_hashes,
            id_key: Some(self.id_key.into()),
            placement: self.placement.into(),
            is_rejectable: self.is_rejectable,
            version: self.version.version,
            build: self.version.build,
            cause: self.cause,
            receipt: context.receipt.as_deref().map(|ReceiptRecord { key, value }| {
                Box::new(wire::ReceiptRecord { key: key.to_string(), value: value.clone() })
            }),
        };
        encode(Body::Command(command), remaining)
    }
}

impl ForwardedCommand {
    /// Converts the protobuf message of a command that has `remaining` time until its deadline.
    ///
    /// # Errors
    /// Why the message is malformed.
    pub(super) fn read(command: wire::Command, remaining: Duration) -> Result<Self, &'static str> {
        let id: MessageId = command.id.ok_or("it has no id")?.into();
        if command.kept.len() > KEPT_MAX {
            return Err("its session acknowledgement lists too many individual message ids");
        }
        // Read first: the getter borrows the whole message, whose fields are moved out below.
        let placement = command.placement();

        let text = |text: Option<String>| text.map(Arc::from);
        let mut context = Context::default();
        context.message_id = Some(id);
        context.key = text(command.key);
        context.key_retention =
            (command.key_retention_ms > 0).then(|| Duration::from_millis(command.key_retention_ms));
        context.correlation = text(command.correlation);
        context.causation = command.causation.map(Into::into);
        context.principal = text(command.principal);
        context.key_owner = text(command.key_owner);
        context.request.key_scope = text(command.key_scope);
        context.grants = command.grants.into_iter().collect();
        context.tenant = text(command.tenant);
        context.occurrence_ms = command.occurrence_ms;
        context.trace = command.trace.map(Into::into);
        context.trace_state = text(command.trace_state);
        context.deadline = Some(remaining);
        context.after = command.after.map(Into::into);
        context.receipt = command.receipt.map(|receipt| {
            let key = StreamName::from_stored(receipt.key);
            Arc::new(ReceiptRecord { key, value: receipt.value })
        });

        Ok(Self {
            name: command.name,
            payload: command.payload,
            version: command.version,
            build: command.build,
            hashes: command.hashes.ok_or("it has no hashes")?,
            keyed_hashes: command.keyed_hashes,
            id_key: command.id_key.ok_or("it has no key for new ids")?.into(),
            id,
            at: Timestamp::from_millis(command.at_ms),
            acks: SessionAcks { low_water: command.low_water, kept: command.kept },
            context,
            cause: command.cause,
            placement,
            is_rejectable: command.is_rejectable,
        })
    }
}
