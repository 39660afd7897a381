//! Runs sagas. `docs/internals/scheduler.md` describes the records and the order of their effects.
//!
//! From the bottom up: an [`instance`] is a stored saga, with its [`run_history`] and its [`record`]. [`function`] replays
//! the function over the history. The [`machine`] decides what to record and to run next, without I/O. The [`worker`]
//! executes its decisions. [`dispatch`] begins a saga for a caller, and [`handle`] serves operators.

pub(crate) mod hook;
mod job;
mod machine;
pub(crate) mod module_move;
pub(crate) mod operators;
pub(crate) mod records;
pub(crate) mod replay;
mod resting;
mod runtime;
pub(crate) mod send_port;
pub(crate) mod start;
pub(crate) mod waits;
mod worker;

pub(crate) use self::job::SagaJob;
pub use self::operators::causation::OpenSaga;
pub(crate) use self::operators::causation::result_in;
pub use self::operators::decoding::{DecodedSagaEvent, PlannedStep};
pub use self::operators::filter::{SagaFilter, SagaScope};
pub use self::operators::handle::{SagaHandle, Sagas};
pub(crate) use self::operators::run_export::replay_run;
pub use self::operators::search::{FoundSaga, FoundSagas, SagaCount, SagaGroup, SagaGroups};
pub use self::operators::seen::SagasSeen;
pub use self::operators::status::{SagaAnswer, SagaStatus};
pub use self::operators::step_status::{StepState, StepStatus};
pub use self::operators::summary::{SagaName, SagaSummary};
pub(crate) use self::records::id::{PREFIX, SagaId};
pub(crate) use self::records::record::SagaRecord;
pub use self::records::record::SagaState;
pub use self::records::remote_step::LostStep;
pub(crate) use self::records::remote_step::lost_steps;
pub use self::records::run_details::{Callee, FailedAttempts, SagaRepair};
pub use self::records::run_history::CompensationState;
pub(crate) use self::runtime::SagaRuntime;
pub(crate) use self::start::dispatch::{SagaDispatch, call_saga};
pub(crate) use self::start::of_job::SagaOfJob;
pub use self::start::recorded_call::RecordedCall;
pub(crate) use self::waits::event_waits::EventWaits;
pub(crate) use self::waits::receipts::receipts_before;
pub(crate) use self::waits::unread_events::saga_needing;
