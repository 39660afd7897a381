use std::time::Duration;

use catga::admin::MembershipError;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_host::Host;
use tokio::sync::oneshot;

use super::machine::Machine;
use crate::Violation;
use crate::faulty_service::GetNoted;
use crate::invariants::{Evaluations, check_removal_noticed, check_removed_read};

/// Replaces a node: removes it from the cluster, so that it can join again with an empty disk.
pub(super) struct Replacement {
    /// Index of the node.
    pub(super) number: usize,
    /// Pending request to remove the node.
    request: Option<oneshot::Receiver<Result<(), MembershipError>>>,
    /// Time of the acknowledged removal.
    removed_at: Option<Duration>,
    /// Pending read at the removed node; yields true if the read succeeded.
    read: Option<oneshot::Receiver<bool>>,
}

impl Replacement {
    pub(super) fn new(number: usize) -> Self {
        Self { number, request: None, removed_at: None, read: None }
    }

    /// Returns true once the node has been removed and its process has ended.
    ///
    /// # Errors
    /// If the removed node keeps running for too long or serves linearizable reads (I13).
    pub(super) fn is_done(
        &mut self,
        machines: &[Machine],
        by: usize,
        now: Duration,
        evaluated: &mut Evaluations,
    ) -> Result<bool, Violation> {
        if self.removed_at.is_none() && !self.is_removed(machines, by) {
            return Ok(false);
        }
        let since = *self.removed_at.get_or_insert(now);
        let machine = &machines[self.number];
        self.check_read(machine, evaluated)?;
        check_removal_noticed(&machine.name(), now.saturating_sub(since), evaluated)?;
        if !machine.serves() || machine.ended()?.is_some() {
            return Ok(true);
        }
        if self.read.is_none() {
            self.read = machine.node().map(|node| {
                let (answer, read) = oneshot::channel();
                drop(machine.host.spawn("read", Box::pin(read_linearizably(node, answer))));
                read
            });
        }
        Ok(false)
    }

    /// Checks the last read, if it has ended.
    fn check_read(
        &mut self,
        machine: &Machine,
        evaluated: &mut Evaluations,
    ) -> Result<(), Violation> {
        let ended = match self.read.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Ok(is_answered)) => Some(is_answered),
            Some(Err(oneshot::error::TryRecvError::Closed)) => Some(false),
            Some(Err(oneshot::error::TryRecvError::Empty)) | None => None,
        };
        let Some(is_answered) = ended else { return Ok(()) };
        self.read = None;
        check_removed_read(&machine.name(), is_answered, evaluated)
    }

    /// Returns true once the node has been removed; until then asks node `by` to remove it.
    fn is_removed(&mut self, machines: &[Machine], by: usize) -> bool {
        match self.request.as_mut().map(oneshot::Receiver::try_recv) {
            // The answer to an earlier request may have been lost.
            Some(Ok(Ok(()) | Err(MembershipError::NoSuchMember { .. }))) => return true,
            Some(Err(oneshot::error::TryRecvError::Empty)) => return false,
            // Rejected for now, unknown outcome, or the asked node crashed: retry.
            Some(Ok(Err(_)) | Err(oneshot::error::TryRecvError::Closed)) | None => {}
        }
        self.request = (by != self.number).then(|| machines[by].node()).flatten().map(|node| {
            let (answer, asked) = oneshot::channel();
            let name = machines[self.number].name();
            drop(machines[by].host.spawn("remove", Box::pin(remove(node, name, answer))));
            asked
        });
        false
    }
}

async fn read_linearizably(node: Node, answer: oneshot::Sender<bool>) {
    let asked = node.ask(GetNoted).level(ReadLevel::Linearizable);
    let _ = answer.send(asked.await.is_ok());
}

async fn remove(node: Node, name: String, answer: oneshot::Sender<Result<(), MembershipError>>) {
    let _ = answer.send(node.cluster().remove(name).await);
}
