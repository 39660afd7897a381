use catga_core::{Context, Fault, FaultCode, MessageId, Offset};
use catga_host::BoxFuture;

use super::search::ITEMS_MAX;
use crate::Listing;
use crate::base::error_texts::shortened;
use crate::base::stored_texts::cancel_reason;
use crate::command::commit::Writes;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::note::Note;
use crate::sagas::records::run_details::RunDetails;
use crate::sagas::start::sent_row::wait_for_sent_row;
use crate::sagas::{SagaFilter, SagaId, SagaRuntime, SagaState, SagaStatus, SagaSummary};
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::time::Now;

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
pub struct Sagas<'n>(pub(crate) &'n SagaRuntime);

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
    pub(super) sagas: &'n SagaRuntime,
    pub(crate) id: SagaId,
    version: Option<u64>,
    operator: String,
}

impl<'n> Sagas<'n> {
    /// The saga that `principal` has begun with `command` under `key`.
    pub fn get(self, command: &str, key: &str, principal: Option<&str>) -> SagaHandle<'n> {
        let id = match principal {
            Some("") => SagaId::of_empty_principal(command, key),
            _ => SagaId::new(command, key, principal),
        };
        SagaHandle { sagas: self.0, id, version: None, operator: String::new() }
    }

    /// The key of the saga that a call without a key has begun, by the id in its [report](crate::Sending::reported).
    pub fn key_of_call(self, id: MessageId) -> String {
        SagaId::key_of_call(self.0.scheduler.node.journal.incarnation(), id)
    }

    /// Makes callers fail with `saga-running` instead of waiting for an answer. A draining server calls this, and so
    /// does [`Node::shutdown`](crate::Node::shutdown). Deliveries, sends and steps keep waiting.
    pub fn release_callers(self) {
        self.0.scheduler.release_callers();
    }

    /// The names of the commands that are sagas on this node.
    pub fn commands(self) -> Vec<&'static str> {
        self.0.scheduler.catalog.sagas().collect()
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
                "sagas that have ended are not listed; ask for one by its key, or use `find`",
            ));
        }
        self.catch_up().await?;
        let filter = SagaFilter { state, ..SagaFilter::default() };
        let (sagas, page) =
            self.find_open(&filter, from, limit.clamp(1, ITEMS_MAX), &|| false).await?;
        let mut items = Vec::new();
        for (id, record) in &sagas {
            let is_held = self.0.scheduler.holds(record.incarnation).await?;
            items.push(SagaSummary::of(id, record, is_held, &self.0.scheduler.node.error_texts));
        }
        Ok(Listing { items, next: page.next })
    }
}

impl SagaHandle<'_> {
    /// Selects the saga of this principal. Each principal has its own keys.
    #[must_use]
    pub fn principal(self, principal: &str) -> Self {
        let (command, key, _) = self.id.parts();
        Self { id: Sagas(self.sagas).get(&command, &key, Some(principal)).id, ..self }
    }

    /// Selects the saga that this authenticated caller has begun over HTTP, such as the caller of
    /// [`Context::current`]. Callers with the same id in different tenants have different sagas.
    #[must_use]
    pub fn of(self, caller: &Context) -> Self {
        let (command, key, _) = self.id.parts();
        let principal = caller.qualified_principal();
        Self { id: Sagas(self.sagas).get(&command, &key, principal.as_deref()).id, ..self }
    }

    /// Makes a repair or a cancel fail with `wrong-state` unless the saga still has this
    /// [`version`](SagaSummary::version). So a request that is sent twice does not skip two steps.
    #[must_use]
    pub fn at_version(self, version: u64) -> Self {
        Self { version: Some(version), ..self }
    }

    /// Records the name of the `operator` with a repair.
    #[must_use]
    pub fn by(self, operator: &str) -> Self {
        Self { operator: shortened(operator), ..self }
    }

    /// True if the saga has begun. It does not read its steps.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn exists(&self) -> Result<bool, Fault> {
        let journal = self.sagas.scheduler.node.current_journal().await?;
        let id = self.id.clone().stored(journal).await?;
        Ok(!journal.stream_page_before(id.stream(), Offset(u64::MAX), 1).await?.events.is_empty())
    }

    /// Reads the state, the steps and the answer.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn status(&self) -> Result<SagaStatus, Fault> {
        let mut details = RunDetails::default();
        let saga = self.load_into(Some(&mut details)).await?;
        let is_held =
            !saga.has_ended() && self.sagas.scheduler.holds(saga.record.incarnation).await?;
        Ok(SagaStatus::of(&saga, details, is_held, &self.sagas.scheduler))
    }

    /// Requests that the saga stops and compensates its steps. The request is durable when this returns.
    ///
    /// The saga first waits for its running attempts. If its function then needs no other step, its answer stands.
    /// Otherwise its caller gets the fault `saga-cancelled`. Only its [`status`](Self::status) has the `reason`.
    ///
    /// If a transaction has sent the saga with `catga.send`, and this node has its inbox, this waits for its start.
    ///
    /// # Errors
    /// `wrong-state` if the saga has answered. A retryable fault if such a saga has not begun within `limits.deadline`.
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
        let mut decide = |saga: &mut Instance| {
            if saga.history.answer().is_some() {
                // An axum handler may show this text to any caller, so it does not quote the answer.
                return Err(self.wrong_state("cancel", "it has answered; see its status"));
            }
            let mut writes = Writes::default();
            saga.id.cancel(reason, &self.sagas.scheduler.commands, &mut writes);
            if self.version.is_some() {
                saga.require_unchanged(&mut writes);
            }
            Ok(writes)
        };
        let cancelled = self.change("cancel", &mut decide).await;
        let is_missing = matches!(&cancelled, Err(fault) if fault.code() == FaultCode::NotFound);
        if is_missing && Box::pin(wait_for_sent_row(self.sagas, &self.id)).await? {
            return self.change("cancel", &mut decide).await;
        }
        cancelled
    }

    /// Commits what `decide` makes of the saga, if that has the expected version. Both are repeated after a conflict.
    pub(crate) fn change<'a>(
        &'a self,
        request: &'a str,
        decide: &'a mut (dyn FnMut(&mut Instance) -> Result<Writes, Fault> + Send),
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let commands = &self.sagas.scheduler.commands;
            let mut conflicts = Conflicts::default();
            loop {
                let mut saga = self.load().await?;
                let now = saga.record.version_for_repairs();
                if let Some(seen) = self.version.filter(|seen| *seen != now) {
                    let why = format!("it has version {now}, not {seen}; look at its status again");
                    return Err(self.wrong_state(request, &why));
                }
                if !conflicts.must_repeat(commands.request_side_effect(decide(&mut saga)?).await)? {
                    return Ok(());
                }
            }
        })
    }

    /// The fault of a request that would hit something else after a conflict than before.
    pub(super) fn just_changed(&self, request: &str) -> Fault {
        self.wrong_state(request, "it has just changed; look at its status again")
    }

    /// The note of a repair, with the failures of `step`, which the repair removes.
    pub(crate) fn note(&self, saga: &Instance, step: Option<u32>, now: Now) -> Box<Note> {
        let texts = &self.sagas.scheduler.node.error_texts;
        let mut note =
            step.and_then(|step| Note::of_step(saga, step, texts, now)).unwrap_or_default();
        (note.operator, note.retried_ms) = (Some(self.operator.clone()), now.wall.as_millis());
        note
    }

    pub(crate) async fn load(&self) -> Result<Instance, Fault> {
        self.load_into(None).await
    }

    fn load_into<'a>(
        &'a self,
        mut details: Option<&'a mut RunDetails>,
    ) -> BoxFuture<'a, Result<Instance, Fault>> {
        Box::pin(async move {
            let journal = self.sagas.scheduler.node.current_journal().await?;
            let own = Instance::load_into(journal, &self.id, true, details.as_deref_mut()).await?;
            let saga = match (own, self.id.former()) {
                (None, Some(former)) => {
                    Instance::load_into(journal, &former, true, details).await?
                }
                (saga, _) => saga,
            };
            saga.ok_or_else(|| {
                let message = format!("there is no saga {}; try `history find`", self.id);
                Fault::new(FaultCode::NotFound, message).of_call()
            })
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
