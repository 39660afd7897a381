use catga_core::{Context, Fault, FaultCode, MessageId};

use super::instance::Instance;
use super::{PREFIX, SagaId, SagaRecord, SagaState, SagaStatus, SagaSummary, cancel_reason};
use crate::Listing;
use crate::base::error_texts::shortened;
use crate::command::commit::Writes;
use crate::jobs::agenda::Agenda;
use crate::jobs::agenda::listing::RecordScan;
use crate::jobs::agenda::time::Now;

/// All sagas, from [`Node::sagas`](crate::Node::sagas). It works on any node, and its reads are linearizable.
///
/// ```
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// for saga in node.sagas().list(Some(catga::SagaState::Paused), "", 100).await?.items {
///     node.sagas().get(&saga.command, &saga.key, saga.principal.as_deref()).retry().await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Sagas<'n>(pub(crate) &'n Agenda);

/// One saga, from [`Node::saga`](crate::Node::saga). Its methods fail with `not-found` if the saga does not exist.
///
/// ```
/// # async fn example<PlaceOrder: catga::Command>(node: catga::Node) -> Result<(), catga::Fault> {
/// let order = node.saga::<PlaceOrder>("o-17").principal("ann");
/// if order.status().await?.answer.is_none() {
///     order.cancel("the customer has called").await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct SagaHandle<'n> {
    pub(super) agenda: &'n Agenda,
    pub(super) id: SagaId,
}

impl<'n> Sagas<'n> {
    /// The saga that `principal` has begun with `command` under `key`.
    pub fn get(self, command: &str, key: &str, principal: Option<&str>) -> SagaHandle<'n> {
        let id = match principal {
            Some("") => SagaId::of_empty_principal(command, key),
            _ => SagaId::new(command, key, principal),
        };
        SagaHandle { agenda: self.0, id }
    }

    /// The key of the saga that a call without a key has begun, by the id in its [report](crate::Sending::reported).
    pub fn key_of_call(self, id: MessageId) -> String {
        SagaId::key_of_call(self.0.commands.node.journal.incarnation(), id)
    }

    /// Makes callers fail with `saga-running` instead of waiting for an answer. A draining server calls this, and so
    /// does [`Node::shutdown`](crate::Node::shutdown). Deliveries, sends and steps keep waiting.
    pub fn release_callers(self) {
        self.0.release_callers();
    }

    /// The names of the commands that are sagas on this node.
    pub fn commands(self) -> Vec<&'static str> {
        self.0.catalog.sagas().collect()
    }

    /// Lists at most `limit` sagas that have not ended, all or those in `state`. `from` is empty, or the `next` of the
    /// former page.
    ///
    /// # Errors
    /// When the journal cannot be read, or `state` is `Ended`.
    pub async fn list(
        self,
        state: Option<SagaState>,
        from: &str,
        limit: usize,
    ) -> Result<Listing<SagaSummary>, Fault> {
        if state == Some(SagaState::Ended) {
            return Err(Fault::invalid(
                "sagas that have ended are not listed; ask for one by its key",
            ));
        }
        let journal = self.0.commands.node.current_journal().await?;
        let is_resumed = self.0.is_resumed().await?;
        let summary = |job: &str, record: SagaRecord| {
            let is_wanted = state.is_none_or(|state| state == record.state());
            let is_held = !is_resumed && record.incarnation != journal.incarnation();
            is_wanted.then(|| SagaSummary::of(&SagaId::of_job(job), &record, is_held))
        };
        let mut listed = RecordScan::new(journal, PREFIX, from).list(limit, summary).await?;
        let reasons = listed.items.iter_mut().filter_map(|saga| saga.reason.as_mut());
        reasons.for_each(|reason| self.0.commands.node.error_texts.show(reason));
        Ok(listed)
    }
}

impl SagaHandle<'_> {
    /// Selects the saga of this principal. Each principal has its own keys.
    #[must_use]
    pub fn principal(self, principal: &str) -> Self {
        let (command, key, _) = self.id.parts();
        Sagas(self.agenda).get(&command, &key, Some(principal))
    }

    /// Selects the saga that this authenticated caller has begun over HTTP, such as the caller of
    /// [`Context::current`]. Callers with the same id in different tenants have different sagas.
    #[must_use]
    pub fn of(self, caller: &Context) -> Self {
        let (command, key, _) = self.id.parts();
        Sagas(self.agenda).get(&command, &key, caller.qualified_principal().as_deref())
    }

    /// Reads the state, the steps and the answer.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn status(&self) -> Result<SagaStatus, Fault> {
        let saga = self.load().await?;
        let is_held = !saga.has_ended() && self.agenda.holds(saga.record.incarnation).await?;
        let mut status = SagaStatus::of(&saga, is_held, Now::of(&self.agenda.commands));
        status.errors().for_each(|error| self.agenda.commands.node.error_texts.show(error));
        Ok(status)
    }

    /// Requests that the saga stops and compensates its steps. The request is durable when this returns.
    ///
    /// The saga first waits for its running attempts. If its function then needs no other step, its answer stands.
    /// Otherwise its caller gets the fault `saga-cancelled`. Only its [`status`](Self::status) has the `reason`.
    ///
    /// # Errors
    /// `wrong-state` if the saga has answered.
    pub async fn cancel(&self, reason: &str) -> Result<(), Fault> {
        self.request_cancel(&cancel_reason::private(reason)).await
    }

    /// As [`cancel`](Self::cancel), and the caller of the saga reads `reason` in its fault.
    ///
    /// # Errors
    /// `wrong-state` if the saga has answered.
    pub async fn cancel_and_tell(&self, reason: &str) -> Result<(), Fault> {
        self.request_cancel(&shortened(reason)).await
    }

    async fn request_cancel(&self, reason: &str) -> Result<(), Fault> {
        let (commands, saga) = (&self.agenda.commands, self.load().await?);
        if saga.history.answer().is_some() {
            // An axum handler may show this text to any caller, so it does not quote the answer.
            return Err(self.wrong_state("cancel", "it has answered; see its status"));
        }
        let mut writes = Writes::default();
        saga.id.cancel(reason, commands, &mut writes);
        commands.request_writes(writes).await
    }

    pub(super) async fn load(&self) -> Result<Instance, Fault> {
        let journal = self.agenda.commands.node.current_journal().await?;
        let saga = match (Instance::load(journal, &self.id).await?, self.id.former()) {
            (None, Some(former)) => Instance::load(journal, &former).await?,
            (saga, _) => saga,
        };
        saga.ok_or_else(|| {
            Fault::new(FaultCode::NotFound, format!("there is no saga {}", self.id)).of_call()
        })
    }

    pub(super) fn wrong_state(&self, request: &str, why: &str) -> Fault {
        Fault::new(
            FaultCode::WrongState,
            format!("`{request}` does not apply to saga {}: {why}", self.id),
        )
        .of_call()
    }
}
