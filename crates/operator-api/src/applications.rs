//! The replies of `/cluster/imports` and `/cluster/importers`.

use catga_vocabulary::{Position, Timestamp};
use serde::{Deserialize, Serialize};

use crate::backups::BackupMade;
use crate::sagas::SagaName;

/// The work that this application or an imported one has lost, for example by a restore. Direct calls are not listed,
/// since they leave no record in the caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLost))]
#[serde(rename_all = "camelCase")]
pub struct Lost {
    /// The sends, steps and compensations that only one side still has, from all restores of either side.
    pub jobs: Vec<LostJob>,
    /// The steps that a callee has run for a saga which its restored caller still has, and which has not got that far
    /// again. Such a step becomes one of `jobs` if the saga ends without it.
    pub undecided: Vec<LostJob>,
    /// Why `jobs` may be incomplete, such as a shard that is down. Empty if the list is complete.
    pub gaps: Vec<String>,
    /// The steps and compensations whose answers the imported application has lost since the last
    /// `ImportHandle::resume`, up to 10,000. Prefer `jobs`.
    pub steps: Vec<LostStep>,
    /// The number of lost effects whose events this application had already copied.
    pub copied_effects: u64,
}

/// A send, a step or a compensation between two applications, which one of them has lost in a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLostJob))]
#[serde(rename_all = "camelCase")]
pub struct LostJob {
    /// The side that no longer has the job.
    pub lost_by: LostBy,
    /// The shard that has the saga or has made the send; `None` for this application if it is no shard.
    pub caller: Option<String>,
    /// The application that has run the command.
    pub callee: String,
    /// The saga of a step or a compensation.
    pub saga: Option<SagaName>,
    /// The index of the step within its run.
    pub step: Option<u32>,
    /// True for the compensation of that step.
    pub is_compensation: bool,
    /// The name of a send.
    pub send: Option<String>,
    /// The command that was called. It is `None` for a step that the callee has lost, whose saga shows it.
    pub command: Option<String>,
    /// The effect of the job on the side that still has it. `history causes` shows what belongs to that effect.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub position: Position,
    /// The time of that effect.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub at: Timestamp,
    /// The position after which the other side has lost its journal. It tells the jobs of two restores apart.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub lost_after: Position,
}

/// The side of a call that has lost a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLostBy))]
#[serde(rename_all = "lowercase")]
pub enum LostBy {
    /// The callee has the effect of the command, and the caller has lost the saga or the send.
    Caller,
    /// The caller has recorded the job as done, and the callee has lost its effect.
    Callee,
}

/// A step or a compensation that has run in another application, which no longer has its effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLostStep))]
#[serde(rename_all = "camelCase")]
pub struct LostStep {
    /// The command of the saga.
    pub command: String,
    /// The key of the saga.
    pub key: String,
    /// The caller to whom the key belongs.
    pub principal: Option<String>,
    /// The index of the step within its run.
    pub step: u32,
    /// True if the step's compensation is lost, and false if the step itself is.
    pub is_compensation: bool,
    /// When the saga got the answer.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub at: Timestamp,
}

/// What has moved with a module into an application of its own.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaHandOver))]
#[serde(rename_all = "camelCase")]
pub struct HandOver {
    /// The backup from which the new application must be restored.
    pub backup: BackupMade,
    /// The directory of that backup.
    pub backup_dir: String,
    /// The number of open sagas that go on in the new application.
    pub sagas: usize,
    /// The number of jobs that will run there.
    pub sends: usize,
    /// The names of up to 100 named jobs that stay here although their commands have moved.
    pub named_sends_left: Vec<String>,
}

/// An application that copies events. Viewers get all of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaImporter))]
pub struct Importer {
    /// Its name.
    pub application: String,
    /// The position up to which it has the events.
    pub position: String,
}
