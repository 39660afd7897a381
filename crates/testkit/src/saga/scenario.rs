//! Executes one run, independently of the types of the service and the command.

use std::sync::Arc;
use std::time::Duration;

use catga_runtime::{
    Builder, LetterKind, Limits, Node, SagaHandle, SagaSummary, StepState, unrecorded,
};
use catga_vocabulary::{Context, CurrentCall, Fault, NewEvent, Position, RecordedEvent};
use tokio::time::{Instant, sleep, timeout};

use super::faults::InjectedFault;
use super::injector::{INJECTED, Injector};
use crate::incident::events_after;
use crate::personal::NoCipher;
use crate::{Given, VirtualHost};

/// The idempotency key of the saga under test.
const KEY: &str = "test";

/// A sleep that lets all due work run, since virtual time advances only when all tasks wait.
const MOMENT: Duration = Duration::from_millis(1);

/// Shorter than the default, since each attempt takes real time.
const RETRY_PERIOD: Duration = Duration::from_mins(10);

/// Long enough for the compensations that are sent once more after a day, and for their retries.
const AFTERMATH: Duration = Duration::from_hours(25);

/// The page size for reading sagas.
const PAGE: usize = 1000;

#[derive(Debug)]
pub(super) enum ScenarioAction {
    Publish(NewEvent),
    Cancel,
}

#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) given: Given,
    pub(super) time_limit: Duration,
    command: &'static str,
    /// Ordered by their time since the saga began.
    actions: Vec<(Duration, ScenarioAction)>,
}

/// The saga under test, with its node.
#[derive(Clone)]
pub(super) struct RunningSaga {
    pub(super) node: Node,
    command: &'static str,
    key_owner: Option<Arc<str>>,
    began: Instant,
    /// The position of the last given event.
    given_upto: Position,
}

impl Scenario {
    pub(super) fn new(given: Given, command: &'static str) -> Self {
        Self { given, time_limit: Duration::from_hours(60 * 24), command, actions: Vec::new() }
    }

    pub(super) fn add(&mut self, time: Duration, action: ScenarioAction) {
        self.actions.push((time, action));
        self.actions.sort_by_key(|(time, _)| *time);
    }

    /// The context of the call, which returns when the saga first waits.
    pub(super) fn context(&self) -> Context {
        let mut context = self.given.context.clone();
        context.key = Some(KEY.into());
        context.deadline = Some(MOMENT);
        context
    }

    /// Starts a node that has the given events.
    pub(super) async fn start(&self, builder: Builder) -> Result<RunningSaga, String> {
        let host = VirtualHost::new(1);
        let mut limits = Limits::default();
        let given = &self.given;
        // With a fixed build id, a replay that diverges from the recorded steps pauses the saga.
        host.set_build_id(1);
        host.set_wall(given.past.events().first().map_or(given.now(), |first| first.meta.at));
        limits.retry_period = RETRY_PERIOD;
        let builder = builder.host(host.clone()).limits(limits).personal_data(NoCipher);
        let builder = given.past.tenants.declare(builder);
        let node = builder.start().await.map_err(|error| error.to_string())?;
        for event in given.past.events() {
            host.set_wall(event.meta.at);
            self.publish(&node, unrecorded(event), event.meta.tenant.clone()).await?;
        }
        // The views catch up.
        sleep(MOMENT).await;
        host.set_wall(given.now());
        let given_upto = node.position();
        Ok(RunningSaga {
            node,
            command: self.command,
            key_owner: self.context().owner_of_key(),
            began: Instant::now(),
            given_upto,
        })
    }

    async fn publish(
        &self,
        node: &Node,
        event: NewEvent,
        tenant: Option<Arc<str>>,
    ) -> Result<(), String> {
        let mut context = Context::default();
        // The events of an incident may have tenants although the test has none.
        if self.given.past.tenants.are_separate {
            context.tenant = tenant;
        }
        CurrentCall::of(&context).scope(node.publish_encoded(event)).await.map_err(node_failed)
    }

    /// Advances time until all work is done, and returns the events of the run.
    pub(super) async fn finish(
        &self,
        saga: &RunningSaga,
        injector: &Injector,
    ) -> Result<Vec<RecordedEvent>, String> {
        if injector.faults.contains(&InjectedFault::CancelAtFirstWait) {
            saga.clone().cancel().await;
        }
        for (time, action) in &self.actions {
            saga.wait_for_end(*time, injector).await?;
            sleep(time.saturating_sub(saga.began.elapsed())).await;
            match action {
                ScenarioAction::Publish(event) => {
                    let tenant = self.given.context.tenant.clone();
                    self.publish(&saga.node, event.clone(), tenant).await?;
                }
                ScenarioAction::Cancel => saga.clone().cancel().await,
            }
        }
        self.expect_end(saga, injector).await?;
        let sends = saga.node.sends();
        if !sends.list("", 1).await.map_err(node_failed)?.items.is_empty() {
            sleep(AFTERMATH).await;
            self.expect_end(saga, injector).await?;
        }
        let dead = saga.node.letters().with_kinds(&[LetterKind::Send]);
        if let Some(send) = dead.list("", 1).await.map_err(node_failed)?.items.pop() {
            return Err(format!("the job of `{}` is a dead letter: {}", send.source, send.error));
        }
        events_after(&saga.node, saga.given_upto).await.map_err(node_failed)
    }

    async fn expect_end(&self, saga: &RunningSaga, injector: &Injector) -> Result<(), String> {
        sleep(MOMENT).await;
        let Some(open) = saga.wait_for_end(self.time_limit, injector).await? else { return Ok(()) };
        let steps = saga.handle_of(&open).status().await.map_err(node_failed)?.steps;
        let awaited: Vec<_> = steps
            .iter()
            .filter(|step| step.state == StepState::Open)
            .map(|step| &step.name)
            .collect();
        Err(format!(
            "`{}` has not ended after {:?}, and waits for {awaited:?}; use `publish_after`, `cancel_after` or a \
             longer `within`",
            open.command, self.time_limit
        ))
    }
}

impl RunningSaga {
    pub(super) fn handle(&self) -> SagaHandle<'_> {
        self.node.sagas().get(self.command, KEY, self.key_owner.as_deref())
    }

    fn handle_of(&self, saga: &SagaSummary) -> SagaHandle<'_> {
        self.node.sagas().get(&saga.command, &saga.key, saga.principal.as_deref())
    }

    /// Cancels the saga unless it has answered, and lets the request reach it.
    pub(super) async fn cancel(self) {
        if self.handle().cancel("the test has cancelled it").await.is_ok() {
            sleep(MOMENT).await;
        }
    }

    /// Waits until all sagas have ended, and runs the late attempts. Returns a saga that is still open `until` after
    /// the start.
    async fn wait_for_end(
        &self,
        until: Duration,
        injector: &Injector,
    ) -> Result<Option<SagaSummary>, String> {
        let mut pause = MOMENT;
        loop {
            let mut open = self.node.sagas().list(None, "", PAGE).await.map_err(node_failed)?.items;
            if open.is_empty() {
                break;
            }
            for saga in &open {
                let Some(reason) = &saga.reason else { continue };
                if !reason.contains(INJECTED) {
                    return Err(format!("`{}` is {}: {reason}", saga.command, saga.state.as_str()));
                }
                // Cancels the saga, as an operator would.
                self.handle_of(saga).cancel("a step was given up").await.map_err(node_failed)?;
                pause = MOMENT;
            }
            let left = until.saturating_sub(self.began.elapsed());
            if left.is_zero() {
                return Ok(open.pop());
            }
            sleep(pause.min(left)).await;
            // A late attempt must arrive before its compensation is sent once more.
            pause = (2 * pause).min(AFTERMATH / 2);
        }
        for attempt in injector.take_late() {
            let _ = timeout(RETRY_PERIOD, attempt).await;
        }
        Ok(None)
    }
}

fn node_failed(fault: Fault) -> String {
    format!("the node of the test has failed: {fault}")
}
