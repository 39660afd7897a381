//! Runs sagas: async functions whose steps are recorded, so that they survive a crash or the switch to a new release.
//!
//! Suppose the saga of `PlaceOrder` reserves goods, waits for `Paid`, and then ships. The node records the plan of each
//! **step** before the step begins, and its result afterwards. While the saga waits for the payment, it needs no
//! worker. When `Paid` wakes it, a worker **replays** the function: it runs the function from the top, and answers each
//! recorded step from the journal. If the saga fails or is cancelled, its steps are compensated in reverse order.
//!
//! A saga has the name `COMMAND/KEY[/PRINCIPAL]`. Its events are in a stream. While it
//! is **open**, that is until it has ended, it also has a record with its current state. A **run** is one execution of
//! the function, and `saga.again` begins the next run. `docs/internals/scheduler.md` describes the records and the
//! order of their effects.
//!
//! Read it in this order:
//!
//! 1. [`records`] defines what is stored, and loads a saga from the journal.
//! 2. [`replay`] runs the function over the recorded steps.
//! 3. The [`machine`] decides what to record and to run next. It reads the journal and polls the attempts at steps, but
//!    leaves its writes for the worker to commit.
//! 4. The [`worker`] drives one machine until the saga waits or ends. [`resting`] keeps a saga in memory while it
//!    waits, if the saga has many steps.
//! 5. [`waits`] decides which events a saga gets, and wakes the saga for them.
//! 6. [`start`] begins a saga for a caller, and waits for its answer.
//! 7. [`operators`] finds, shows, repairs and cancels sagas.
//!
//! These modules connect sagas with the rest of the node:
//!
//! - [`runtime`] has the state that all sagas of a node share.
//! - [`scheduled`] tells the scheduler how to run and count sagas.
//! - [`job_port`] is what sagas need from jobs and schedules.
//! - [`module_move`] changes the open sagas when their module moves to another application.
//! - [`hook`] lets a test inject faults.

pub(crate) mod hook;
pub(crate) mod job_port;
mod machine;
pub(crate) mod module_move;
pub(crate) mod operators;
pub(crate) mod records;
pub(crate) mod replay;
mod resting;
mod runtime;
mod scheduled;
pub(crate) mod start;
pub(crate) mod step_slots;
pub(crate) mod waits;
mod worker;

pub use catga_operator_api::sagas::{
    Callee, CompensationState, FailedAttempts, FoundSaga, FoundSagas, SagaAnswer, SagaCount,
    SagaGroup, SagaGroups, SagaName, SagaRepair, SagaState, SagaSummary, SagasSeen, StepState,
    StepStatus,
};

pub use self::operators::causation::OpenSaga;
pub(crate) use self::operators::causation::result_in;
pub use self::operators::decoding::{DecodedSagaEvent, PlannedStep};
pub use self::operators::filter::{SagaFilter, SagaScope};
pub use self::operators::handle::{SagaHandle, Sagas};
pub(crate) use self::operators::run_export::replay_run;
pub use self::operators::status::SagaStatus;
pub(crate) use self::operators::summary::saga_named;
pub use self::operators::summary::saga_of_stream;
pub(crate) use self::records::id::{PREFIX, SagaId};
pub(crate) use self::records::record::SagaRecord;
pub use self::records::remote_step::LostStep;
pub(crate) use self::records::remote_step::{FoundStep, has_called, last_answer, lost_steps};
pub(crate) use self::runtime::SagaRuntime;
pub(crate) use self::scheduled::ScheduledSagas;
pub(crate) use self::start::dispatch::{SagaDispatch, call_saga};
pub(crate) use self::start::of_remote_work::{JoinedSaga, SagaOfRemoteWork};
pub use self::start::recorded_call::RecordedCall;
pub(crate) use self::waits::event_waits::EventWaits;
pub(crate) use self::waits::receipts::receipts_before;
pub(crate) use self::waits::unread_events::saga_needing;
