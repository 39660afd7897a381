//! Defines the state that a command carries from its admission to its answer, across all its attempts on this node.

use std::time::Duration;

use catga_engine::{IdempotencyKey, RecordedAnswer};
use catga_vocabulary::{Failure, HashKey, MessageId, Outcome, Timestamp};
use tokio::sync::SemaphorePermit;

use super::PayloadHashes;
use super::backlog::BacklogEntry;
use crate::base::telemetry::{Stage, Stopwatch};
use crate::command::commit::JoinedWork;
use crate::command::forward::Orderer;
use crate::command::ids::SessionGuard;
use crate::command::ids::session::SessionAcks;

/// A command in flight. Dropping it releases the command's message id, its permits and its entry in the backlog.
#[derive(Debug)]
pub(crate) struct AdmittedCommand<'c> {
    pub(crate) id: MessageId,
    pub(crate) key: Option<IdempotencyKey>,
    /// The plain hashes of the payload, which tell a retry from a different command with the same id or key.
    pub(crate) hashes: PayloadHashes,
    /// The hashes that the effect records in place of `hashes` if the command has `Private` fields. Boxed, since few
    /// commands have such fields.
    pub(crate) keyed_hashes: Option<Box<PayloadHashes>>,
    /// The secret from which `tx.new_id()` derives ids. It comes from the node that was called, so that every attempt
    /// gets the same ids.
    pub(crate) id_key: HashKey,
    /// The wall time at the node that was called. `tx.now()` returns this time in every attempt.
    pub(crate) at: Timestamp,
    /// The deadline, on the host's clock.
    pub(crate) until: Duration,
    /// Set if a peer has forwarded the command. Boxed, since most commands are called on this node.
    pub(crate) forwarded: Option<Box<ForwardedState>>,
    /// Set if a job or a saga runs the command. The writes of that work item then commit together with the command's
    /// effect.
    pub(crate) joined: Option<&'c JoinedWork<'c>>,
    /// Set while the handler runs on a balanced follower, which runs commands itself instead of forwarding them. It
    /// names the leader to which the effect is sent for appending to the log.
    pub(crate) orderer: Option<Box<Orderer>>,
    /// Measures the stages of the command. It is `None` without telemetry.
    pub(crate) stopwatch: Option<&'c Stopwatch>,
    /// The term in which this node led when the handler began. If set, the effect is valid only in that term.
    pub(crate) term: Option<u64>,
    /// True if an overloaded peer may reject the command at once when it is forwarded there.
    pub(crate) is_rejectable: bool,
    /// Keeps `id` marked as in flight in the node's session, and notes whether the outcome of an attempt is unknown.
    pub(in crate::command) session_guard: SessionGuard<'c>,
    pub(super) _permit: SemaphorePermit<'c>,
    pub(super) _backlog: BacklogEntry<'c>,
}

/// What the receiving node keeps for a command that a peer has forwarded.
#[derive(Debug, Default)]
pub(crate) struct ForwardedState {
    /// The message ids that the peer will never retry. The effect carries them to the engine, which can then forget
    /// them.
    pub(crate) acks: SessionAcks,
    /// The answer that the last attempt has proposed. The peer gets these bytes.
    pub(crate) proposed: RecordedAnswer,
    /// The version of the command at the peer.
    pub(crate) version: u32,
}

impl<'c> AdmittedCommand<'c> {
    #[inline]
    pub(super) fn new(
        session_guard: SessionGuard<'c>,
        id_key: HashKey,
        key: Option<IdempotencyKey>,
        until: Duration,
        permit: SemaphorePermit<'c>,
        entry: BacklogEntry<'c>,
    ) -> Self {
        Self {
            id: session_guard.id,
            key,
            hashes: PayloadHashes::default(),
            keyed_hashes: None,
            id_key,
            at: Timestamp::default(),
            until,
            forwarded: None,
            joined: None,
            orderer: None,
            stopwatch: None,
            term: None,
            is_rejectable: false,
            session_guard,
            _permit: permit,
            _backlog: entry.admitted(until),
        }
    }

    /// The hashes that an effect of the command records.
    #[inline]
    pub(crate) fn recorded_hashes(&self) -> &PayloadHashes {
        self.keyed_hashes.as_deref().unwrap_or(&self.hashes)
    }

    /// True if no earlier attempt of this command can exist: it has no key, and its caller has not supplied its id.
    pub(crate) fn is_new(&self, has_id_of_caller: bool) -> bool {
        self.key.is_none() && !has_id_of_caller
    }

    /// Gives a fault the outcome `Unknown` if some attempt of the command may have committed.
    pub(crate) fn mark_if_in_doubt<E>(&self, failure: Failure<E>) -> Failure<E> {
        match failure {
            Failure::Fault(fault) if self.session_guard.in_doubt => {
                Failure::Fault(fault.with_outcome(Outcome::Unknown))
            }
            failure => failure,
        }
    }

    /// The message ids that the engine may forget. Every effect of the command carries them. They come from the node
    /// that has issued the command's id: this node, or the peer that has forwarded the command.
    pub(crate) fn acks(&self) -> SessionAcks {
        match &self.forwarded {
            Some(forwarded) => forwarded.acks.clone(),
            None => self.session_guard.acks(),
        }
    }

    /// Starts `stage` on the stopwatch.
    #[inline]
    pub(crate) fn enter(&self, stage: Stage) {
        if let Some(stopwatch) = self.stopwatch {
            stopwatch.enter(stage);
        }
    }

    /// Notes whether the outcome of a proposed effect is unknown. If the command ends in that state, the session keeps
    /// its id for a retry.
    pub(crate) fn set_in_doubt(&mut self, in_doubt: bool) {
        // Never keep the id if a job or a saga runs the command. Such a work item retries under a new id, and relies on
        // its own conditions to reject a second effect.
        self.session_guard.in_doubt = in_doubt && self.joined.is_none();
    }
}
