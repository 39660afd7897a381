//! The entry points for programs and operators: [`Sagas`] for all sagas, and [`SagaHandle`] for one saga.
//!
//! This file selects a saga, reads its status and cancels it. It also has [`SagaHandle::change`], which commits every
//! cancel and repair. [`search`](super::search) and [`repair`](super::repair) have most other methods of the two types.

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{Context, Fault, FaultCode, MessageId, Offset};
use futures_util::FutureExt;

use super::search::ITEMS_MAX;
use super::summary::summarize;
use crate::Listing;
use crate::base::error_texts::shortened;
use crate::base::stored_texts::cancel_reason;
use crate::command::commit::Writes;
use crate::command::jobs::ids::SagaParts;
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
/// for saga in node.sagas().list(Some(catga::status::SagaState::Paused), "", 100).await?.items {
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
    /// The call whose saga this is, if `id` depends on a tenant or a request. An earlier release may have stored it under
    /// another id.
    caller: Option<Box<Context>>,
    /// The request whose axum handler has made this handle. A saga that its sender has begun comes before that of `id`.
    request: Option<Box<Context>>,
    /// If set, a repair or a cancel fails unless the saga has this version. See [`at_version`](Self::at_version).
    version: Option<u64>,
    /// The operator's name to record with a repair, from [`by`](Self::by); empty if there is none.
    operator: String,
}

impl<'n> Sagas<'n> {
    /// The saga that `principal` has begun with `command` under `key`.
    pub fn get(self, command: &str, key: &str, principal: Option<&str>) -> SagaHandle<'n> {
        let id = match principal {
            Some("") => SagaId::of_empty_principal(command, key),
            _ => SagaId::new(command, key, principal),
        };
        SagaHandle {
            sagas: self.0,
            id,
            caller: None,
            request: None,
            version: None,
            operator: String::new(),
        }
    }

    /// The saga that a call with the context `caller` begins with `command` under `key`.
    pub(crate) fn of_caller(self, command: &str, key: &str, caller: Context) -> SagaHandle<'n> {
        if caller.tenant.is_none() && caller.key_owner.is_none() {
            return self.get(command, key, caller.principal.as_deref());
        }
        let handle = self.get(command, key, caller.owner_of_key().as_deref());
        SagaHandle { caller: Some(Box::new(caller)), ..handle }
    }

    /// The generated key of a saga that was called without a key. `id` comes from the
    /// [report](crate::Sending::reported) of that call.
    pub fn key_of_call(self, id: MessageId) -> String {
        let node = &self.0.scheduler.node;
        // The call has read all that this needs. Any other id has no saga.
        let origin = node.origin_of(id).now_or_never().and_then(Result::ok);
        SagaId::key_of_call(origin.unwrap_or_else(|| node.journal.incarnation()), id)
    }

    /// Makes callers fail with `saga-running` instead of waiting for an answer. A draining server calls this, and so
    /// does [`Node::shutdown`](crate::Node::shutdown). Deliveries, jobs and steps keep waiting.
    pub fn release_callers(self) {
        self.0.scheduler.release_callers();
    }

    /// The names of the commands that are sagas on this node.
    pub fn commands(self) -> Vec<&'static str> {
        self.0.scheduler.catalog.sagas().collect()
    }

    /// Lists at most `limit` sagas that have not ended. With a `state`, lists only the sagas in that state. `from` is
    /// empty, or the `next` of the previous page.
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
        let limit = limit.clamp(1, ITEMS_MAX);
        let never_spent = || false;
        let (sagas, page) = self.find_records(&filter, from, limit, &never_spent).await?;

        let mut items = Vec::new();
        for (id, record) in &sagas {
            let is_held = self.0.scheduler.holds(record.incarnation).await?;
            items.push(summarize(id, record, is_held, &self.0.scheduler.node.error_texts));
        }
        Ok(Listing { items, next: page.next })
    }
}

impl SagaHandle<'_> {
    /// Selects the saga of this principal. Each principal has its own keys.
    #[must_use]
    pub fn principal(self, principal: &str) -> Self {
        let tenant = self.caller.as_ref().and_then(|caller| caller.tenant.clone());
        self.of_owner(Some(principal.into()), tenant)
    }

    /// Selects the saga of this tenant, in place of the tenant of the current call.
    #[must_use]
    pub fn tenant(self, tenant: impl Into<Arc<str>>) -> Self {
        let principal = match &self.caller {
            Some(caller) => caller.principal.clone(),
            None => self.id.parts().principal.map(Into::into),
        };
        let request = self.request.clone();
        Self { request, ..self.of_owner(principal, Some(tenant.into())) }
    }

    /// Selects the saga that an authenticated `caller` has begun over HTTP. In a handler, pass [`Context::current`].
    ///
    /// Callers with the same id in different tenants have different sagas.
    #[must_use]
    pub fn of(self, caller: &Context) -> Self {
        self.of_owner(caller.principal.clone(), caller.tenant.clone())
    }

    pub(crate) fn of_current_call(self) -> Self {
        let current = Context::current();
        let of_program = self.of_owner(None, current.tenant.clone());
        Self { request: current.is_of_request().then(|| Box::new(current)), ..of_program }
    }

    fn of_owner(self, principal: Option<Arc<str>>, tenant: Option<Arc<str>>) -> Self {
        let SagaParts { command, key, .. } = self.id.parts();
        let mut caller = Context::default();
        caller.principal = principal;
        caller.tenant = tenant;
        let Self { id, caller, .. } = Sagas(self.sagas).of_caller(&command, &key, caller);
        Self { id, caller, request: None, ..self }
    }

    /// The id under which the saga is stored.
    async fn stored_id(&self, journal: &dyn Journal) -> Result<SagaId, Fault> {
        let SagaParts { command, key, .. } = self.id.parts();
        if let Some(request) = &self.request {
            let mut sender = Context::clone(request);
            sender.tenant = self.caller.as_ref().and_then(|caller| caller.tenant.clone());
            let own = SagaId::new(&command, &key, sender.owner_of_key().as_deref());
            if !journal.stream_page(own.stream(), Offset::ZERO, 1).await?.events.is_empty() {
                return Ok(own);
            }
        }
        let Some(caller) = &self.caller else { return Ok(self.id.clone()) };
        SagaId::of_key(journal, &command, &key, caller).await
    }

    /// Makes a repair or a cancel fail with `wrong-state` unless the saga still has this
    /// [`version`](SagaSummary::version). For example, a `skip` that is sent twice then cannot skip two steps.
    #[must_use]
    pub fn at_version(self, version: u64) -> Self {
        Self { version: Some(version), ..self }
    }

    /// Records the name of the `operator` with a repair.
    #[must_use]
    pub fn by(self, operator: &str) -> Self {
        Self { operator: shortened(operator), ..self }
    }

    /// True if the saga has begun. This is cheaper than [`status`](Self::status), since it does not read the steps.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn exists(&self) -> Result<bool, Fault> {
        let journal = self.sagas.scheduler.node.current_journal().await?;
        let id = self.stored_id(journal).await?.stored(journal).await?;
        let last = journal.stream_page_before(id.stream(), Offset(u64::MAX), 1).await?;
        Ok(!last.events.is_empty())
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
    /// The saga first waits for its running attempts. If its function then finishes without needing another step, the
    /// caller gets the normal answer. Otherwise the caller gets the fault `saga-cancelled`. The `reason` appears only
    /// in the [`status`](Self::status).
    ///
    /// If a transaction in the program's own database has sent the command with `catga.send`, the saga may not have
    /// begun yet. If this node has the inbox of that database, this method waits until the saga has begun.
    ///
    /// So the first steps of such a saga may run and be compensated. A short saga may even succeed, so read its status
    /// afterwards. `not-found` then means that no committed row will begin the saga, unless an operator retries a dead
    /// letter. But a saga that was sent with `after` is not found until it is due: give it a name, and remove its job.
    ///
    /// # Errors
    /// `wrong-state` if the saga has answered. A retryable fault if a saga that was sent with `catga.send` has not
    /// begun within `limits.deadline`.
    pub async fn cancel(&self, reason: &str) -> Result<(), Fault> {
        self.request_cancel(&cancel_reason::private(reason)).await
    }

    /// As [`cancel`](Self::cancel), but the caller of the saga sees `reason` in the fault that it gets.
    ///
    /// # Errors
    /// `wrong-state` if the saga has answered.
    pub async fn cancel_and_tell(&self, reason: &str) -> Result<(), Fault> {
        self.request_cancel(&shortened(reason)).await
    }

    /// Records a request to cancel the saga, and wakes the saga's worker, which carries the request out.
    async fn request_cancel(&self, reason: &str) -> Result<(), Fault> {
        let mut decide = |saga: &mut Instance| {
            if saga.history.answer().is_some() {
                // An axum handler may show this text to any caller, so it does not quote the answer.
                return Err(self.wrong_state("cancel", "it has answered; see its status"));
            }
            let mut writes = Writes::default();
            saga.id.cancel(reason, &self.sagas.scheduler.commands, &mut writes);
            // The cancel request is a separate record, so it is safe even if the saga changes meanwhile. Require an
            // unchanged saga only if the caller has used `at_version`.
            if self.version.is_some() {
                saga.require_unchanged(&mut writes);
            }
            Ok(writes)
        };
        let cancelled = self.change("cancel", &mut decide).await;

        // A missing saga may still be on its way from the program's own database.
        let is_missing = matches!(&cancelled, Err(fault) if fault.code() == FaultCode::NotFound);
        if is_missing && Box::pin(wait_for_sent_row(self.sagas, &self.id)).await? {
            return self.change("cancel", &mut decide).await;
        }
        cancelled
    }

    /// Loads the saga, and commits the writes that `decide` returns for it. After a conflict, it starts over.
    ///
    /// Fails if the saga does not have the [required version](Self::at_version). `request` is a word such as `cancel`,
    /// for the text of that fault.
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
                let current = saga.record.version_for_repairs();
                if let Some(seen) = self.version
                    && seen != current
                {
                    let why =
                        format!("it has version {current}, not {seen}; look at its status again");
                    return Err(self.wrong_state(request, &why));
                }

                let writes = decide(&mut saga)?;
                let committed = commands.request_side_effect(writes).await;
                if !conflicts.must_repeat(committed)? {
                    return Ok(());
                }
            }
        })
    }

    /// The fault for a `request` that has conflicted with a change of the saga. The request is not repeated, since it
    /// could now affect something else, such as another step.
    pub(super) fn just_changed(&self, request: &str) -> Fault {
        self.wrong_state(request, "it has just changed; look at its status again")
    }

    /// Builds the note that is stored with a repair's event. It names the operator, and keeps a copy of the failed
    /// attempts at `step`, since the repair removes them from the saga's record.
    pub(crate) fn note(&self, saga: &Instance, step: Option<u32>, now: Now) -> Box<Note> {
        let texts = &self.sagas.scheduler.node.error_texts;
        let mut note =
            step.and_then(|step| Note::of_step(saga, step, texts, now)).unwrap_or_default();
        note.operator = Some(self.operator.clone());
        note.retried_ms = now.wall.as_millis();
        note
    }

    /// Reads the latest state of the saga. Fails with `not-found` if it does not exist.
    pub(crate) async fn load(&self) -> Result<Instance, Fault> {
        self.load_into(None).await
    }

    /// As [`load`](Self::load), and also collects the `details` that only the status shows.
    fn load_into<'a>(
        &'a self,
        mut details: Option<&'a mut RunDetails>,
    ) -> BoxFuture<'a, Result<Instance, Fault>> {
        Box::pin(async move {
            let journal = self.sagas.scheduler.node.current_journal().await?;
            let with_ended_run = true;
            let id = self.stored_id(journal).await?;
            let mut saga =
                Instance::load_into(journal, &id, with_ended_run, details.as_deref_mut()).await?;
            // A saga of the empty principal may be stored under its former id.
            if saga.is_none()
                && let Some(former_id) = self.id.former()
            {
                saga = Instance::load_into(journal, &former_id, with_ended_run, details).await?;
            }

            // The principal of `Sagas::get` may spell the owner in another tenant.
            if self.caller.is_none()
                && let Some(tenant) = Context::current().tenant
            {
                saga.take_if(|saga| {
                    saga.history
                        .began
                        .context
                        .tenant
                        .as_deref()
                        .is_some_and(|owner| *owner != *tenant)
                });
            }

            saga.ok_or_else(|| {
                let message = format!("there is no saga {}; try `history find`", self.id);
                Fault::new(FaultCode::NotFound, message).of_call()
            })
        })
    }

    /// The fault which says `why` a `request`, such as `skip`, does not apply to the saga.
    pub(super) fn wrong_state(&self, request: &str, why: &str) -> Fault {
        let message = format!("`{request}` does not apply to saga {}: {why}", self.id);
        Fault::new(FaultCode::WrongState, message).of_call()
    }
}
