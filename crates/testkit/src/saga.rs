//! Runs a saga on a node in memory, once for each fault.

mod end;
mod faults;
mod injector;
mod panics;
mod report;
mod scenario;

use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_runtime::{Builder, CallOptions, SagaStatus, Wiring};
use catga_vocabulary::{Command, DomainError, Format, Handle, Journalled, Service, StreamEvent};

pub use self::end::SagaEnd;
use self::faults::{FaultSearch, describe};
use self::injector::Injector;
use self::report::Report;
use self::scenario::{Scenario, ScenarioAction};
use crate::encoded_event::EncodedEvent;
use crate::given::encoded;
use crate::{Given, block_on};

/// A saga under test, from [`Given::when_saga`].
///
/// Each run has its own node and service, and virtual time. It ends a day after the last saga ends, so that late
/// compensations and the jobs of that day have run.
///
/// ```
/// # use catga::prelude::*;
/// # use std::time::Duration;
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "invoice.collect", reply = bool)]
/// # struct Collect { invoice: u32 }
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "invoice.paid", stream = Invoice, key = invoice)]
/// # struct Paid { invoice: u32 }
/// # #[derive(Clone)]
/// # struct Invoice;
/// # #[aggregate(name = "invoice")]
/// # impl Invoice { fn paid(_event: &Paid) -> Self { Self } }
/// struct Billing;
///
/// #[service]
/// impl Billing {
///     async fn collect(&self, cmd: Collect, saga: &Saga) -> Answer<bool> {
///         Ok(saga.next::<Paid>(&cmd.invoice).within(Duration::from_hours(48)).await.is_ok())
///     }
/// }
///
/// catga_testkit::given()
///     .when_saga(|| Billing, Collect { invoice: 7 })
///     .publish_after(Duration::from_hours(47), Paid { invoice: 7 })
///     .then_each(|end| assert_eq!(end.answer(), &Ok(true)));
/// ```
///
/// In a debug build, 100 virtual days cost each run about half a second.
#[must_use = "nothing runs yet: go on with `.then_each(…)`"]
pub struct SagaTest<S, C> {
    scenario: Scenario,
    search: FaultSearch,
    report: Option<Report>,
    make: Arc<MakeService<S>>,
    other_services: Vec<Box<dyn Fn(Builder) -> Builder>>,
    payload: Vec<u8>,
    command: PhantomData<C>,
}

type MakeService<S> = dyn Fn(&mut Wiring) -> S + Send + Sync;

/// Runs the saga under test.
impl Given {
    /// Lets a node run the saga of `command`; see [`SagaTest`]. `make` creates the service of each run, with new fakes
    /// of its external systems.
    ///
    /// # Panics
    /// If the command cannot be encoded.
    pub fn when_saga<S, C, F>(
        &self,
        make: impl Fn() -> S + Send + Sync + 'static,
        command: C,
    ) -> SagaTest<S, C>
    where
        S: Service + Handle<C, Scope = Journalled<F>>,
        C: Command,
        F: Format,
    {
        self.when_saga_with(move |_| make(), command)
    }

    /// As [`when_saga`](Self::when_saga), for a service that needs views: `|wiring| Shop { prices: wiring.projection() }`.
    ///
    /// # Panics
    /// If the command cannot be encoded.
    pub fn when_saga_with<S, C, F>(
        &self,
        make: impl Fn(&mut Wiring) -> S + Send + Sync + 'static,
        command: C,
    ) -> SagaTest<S, C>
    where
        S: Service + Handle<C, Scope = Journalled<F>>,
        C: Command,
        F: Format,
    {
        SagaTest {
            scenario: Scenario::new(self.clone(), C::NAME),
            search: FaultSearch::new(),
            report: None,
            make: Arc::new(make),
            other_services: Vec::new(),
            payload: encoded::<C, _>(&command, "it"),
            command: PhantomData,
        }
    }
}

impl<S: Service, C: Command> SagaTest<S, C> {
    /// Adds a service that handles steps or compensations.
    pub fn service<T: Service>(
        mut self,
        make: impl Fn(&mut Wiring) -> T + Clone + Send + 'static,
    ) -> Self {
        self.other_services.push(Box::new(move |builder| builder.service(make.clone())));
        self
    }

    /// Publishes `event` in each run, this long after the saga has begun.
    ///
    /// # Panics
    /// If the event cannot be encoded.
    #[track_caller]
    pub fn publish_after<E: StreamEvent>(mut self, time: Duration, event: E) -> Self {
        self.scenario.add(time, ScenarioAction::Publish(EncodedEvent::of(event).event));
        self
    }

    /// Cancels the saga in each run, this long after it has begun. Required for a saga that never ends.
    pub fn cancel_after(mut self, time: Duration) -> Self {
        self.scenario.add(time, ScenarioAction::Cancel);
        self
    }

    /// Sets the virtual time after which an open saga fails the test, by default 60 days.
    pub fn within(mut self, time: Duration) -> Self {
        self.scenario.time_limit = time;
        self
    }

    /// Adds a run in which `step` returns `rejection` without running. An unnamed command step has the name of its
    /// command, such as `stock.reserve`.
    ///
    /// # Panics
    /// If the rejection is transient, or cannot be encoded in the format of the saga's command.
    #[track_caller]
    pub fn with_rejection<E: DomainError>(mut self, step: &str, rejection: E) -> Self {
        let code = rejection.code();
        assert!(
            !rejection.is_transient(),
            "the rejection `{code}` is transient, so step `{step}` would be retried; `with_every_fault` tests that"
        );
        self.search.reject(step, code, encoded::<C, _>(&rejection, "the rejection").into());
        self
    }

    /// Adds a run for each failure of each step and compensation, for a crash before and after each commit, and for a
    /// cancel at each. A step fails twice, and until it is given up. An external step is also repeated, takes effect
    /// without an answer, and arrives after its compensation.
    ///
    /// A failing step is given up when its `within` expires. Without `within`, its saga is cancelled after 10 minutes.
    /// Steps and compensations that run only after a fault get faults too, up to three in a run. The same applies in
    /// child sagas. The service outlives crashes, and its subscribers get the given events too.
    pub fn with_every_fault(mut self) -> Self {
        self.search.has_every_fault = true;
        self
    }

    /// Writes the runs to a file, which the designer of the dashboard shows: up to 200, the failed ones first. The test
    /// then makes all runs before it fails. A relative path begins at the package of the test.
    pub fn report_to(mut self, path: impl Into<PathBuf>) -> Self {
        self.report = Some(Report::new(path.into()));
        self
    }

    /// Runs the saga without a fault and then with each, and gives `check` the end of each run.
    ///
    /// # Panics
    /// If `check` panics, if a saga is paused or stuck or does not end, or if a job is a dead letter. The message names
    /// the faults of that run. Also if no run has the step of a rejection, if the report cannot be written, and in an
    /// asynchronous test.
    #[track_caller]
    pub fn then_each(mut self, mut check: impl FnMut(&SagaEnd<S, C>)) {
        let mut first_failure = None;
        while let Some(faults) = self.search.next_run() {
            let described = describe(&faults);
            let injector = Arc::new(Injector::new(faults.clone()));
            let mut status = None;
            let end = block_on(Box::pin(self.run(&injector, &described, &mut status)));
            let observed = injector.finish();
            // The report has the later failures.
            let is_quiet = first_failure.is_some();
            let checked = end.and_then(|end| panics::caught(is_quiet, || check(&end)));
            let why = checked.err();
            if first_failure.is_none()
                && let Some(why) = &why
            {
                first_failure = Some(format!("saga `{}` fails {described}:\n  {why}", C::NAME));
            }
            match &mut self.report {
                Some(report) => report.add(&faults, why.as_deref(), status.as_ref()),
                None if why.is_some() => break,
                None => {}
            }
            self.search.extend(&faults, observed);
        }
        match (first_failure, self.report.map(|report| report.write(C::NAME))) {
            (Some(failure), Some(Ok(report) | Err(report))) => panic!("{failure}\n{report}"),
            (Some(why), None) | (None, Some(Err(why))) => panic!("{why}"),
            (None, _) => {}
        }
        if let Err(why) = self.search.check_rejections() {
            panic!("saga `{}`: {why}", C::NAME);
        }
    }

    /// Makes one run. It sets the last `status` of the saga also if the run fails.
    async fn run(
        &self,
        injector: &Arc<Injector>,
        faults: &str,
        status: &mut Option<SagaStatus>,
    ) -> Result<SagaEnd<S, C>, String> {
        let scenario = &self.scenario;
        let service = Arc::new(OnceLock::new());
        let make = Arc::clone(&self.make);
        let made = Arc::clone(&service);
        let make =
            move |wiring: &mut Wiring| Arc::clone(made.get_or_init(|| Arc::new(make(wiring))));
        // Without the journal's secret, a test gets the same ids with each seed.
        let builder = Builder::default().saga_id_salt(0).service_under_test(make, injector.clone());
        let builder = self.other_services.iter().fold(builder, |builder, add| add(builder));
        let saga = scenario.start(builder).await?;
        injector.attach(saga.clone());
        let command: C = C::Format::decode_stored(&self.payload)
            .map_err(|error| format!("the command cannot be decoded: {error}"))?;
        let first_answer = saga.node.send(command).context(scenario.context()).await;
        let events = scenario.finish(&saga, injector).await;
        // An invalid command begins no saga.
        *status = saga.handle().status().await.ok();
        let events = events?;
        let recorded = status.as_ref().and_then(SagaStatus::answer_of::<C>);
        let service = Arc::clone(service.get().expect("the node has started"));
        Ok(SagaEnd::new(
            &scenario.given,
            recorded.unwrap_or(first_answer),
            &events,
            status.as_ref().map(|status| status.steps.as_slice()).unwrap_or_default(),
            service,
            faults,
        ))
    }
}

catga_host::debug_fields!(SagaTest<S, C> { scenario, .. });
