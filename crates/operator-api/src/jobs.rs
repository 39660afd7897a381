//! The replies of `/cluster/sends`, which shows the jobs that have not run.

use catga_vocabulary::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A job that waits or is a dead letter.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSend))]
#[serde(rename_all = "camelCase")]
pub struct Job {
    /// Its name. A viewer does not get it.
    #[serde(default)]
    pub name: String,
    /// The name of its command.
    pub command: String,
    /// The command; not in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<Value>,
    /// When the next attempt is due; null for a dead letter.
    #[cfg_attr(feature = "schemas", schema(required, value_type = Option<String>))]
    pub due: Option<Timestamp>,
    /// The number of failed attempts.
    pub attempts: u32,
    /// The error of the last of them. A viewer does not get it.
    pub last_error: Option<String>,
    /// That error without numbers, ids and quoted parts. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// Changes when it is replaced, becomes a dead letter, or is retried as one. A viewer does not get it.
    #[serde(default)]
    pub version: u64,
    /// True if an attempt may be running. A viewer does not get it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub running: bool,
    /// What the running attempt has last reported. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<JobProgress>,
    /// Its rule and its next occurrence, if a handler has scheduled it. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<JobSchedule>,
    /// The saga whose compensation it repeats.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compensated_saga: Option<CompensatedSaga>,
}

/// The rule and the next occurrence of a job that recurs. To discard the job ends its schedule.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSendSchedule))]
pub struct JobSchedule {
    /// Its calendar in words.
    pub rule: String,
    /// The time of the first occurrence that has not ended.
    #[cfg_attr(feature = "schemas", schema(value_type = String))]
    pub occurrence: Timestamp,
    /// Which missed occurrences run: `all`, `one` or `none`.
    pub missed: String,
}

/// How far a job is.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSendProgress))]
pub struct JobProgress {
    /// The units of work that are done.
    pub done: u64,
    /// All units of work.
    pub total: u64,
}

/// The saga whose compensation a job repeats.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCompensatedSaga))]
pub struct CompensatedSaga {
    /// The name of its command.
    pub command: String,
    /// Its key. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The caller to whom the key belongs. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
}

/// What a viewer gets of a [`Job`]. A new field of that stays hidden until it is added here.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ViewerJob {
    command: String,
    due: Option<Timestamp>,
    attempts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    compensated_saga: Option<CompensatedSaga>,
}

impl From<Job> for ViewerJob {
    fn from(Job { command, due, attempts, compensated_saga, .. }: Job) -> Self {
        let without_names = |CompensatedSaga { command, .. }| CompensatedSaga {
            command,
            key: None,
            principal: None,
        };
        Self { command, due, attempts, compensated_saga: compensated_saga.map(without_names) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_viewer_gets_decodes_as_a_job() {
        let seen = ViewerJob::from(Job { attempts: 2, ..Job::default() });
        let json = serde_json::to_value(seen).expect("it encodes");
        assert_eq!(Job::deserialize(json).expect("it decodes").attempts, 2);
    }
}
