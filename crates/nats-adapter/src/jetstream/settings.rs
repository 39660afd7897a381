//! The settings of a stream.

use std::time::Duration;

use catga_tape::StoreError;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::names::StreamName;

/// The settings of an existing stream that matter to a journal. A limit of 0 or -1 is none.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StreamSettings {
    subjects: Vec<String>,
    storage: String,
    retention: String,
    discard: String,
    /// In nanoseconds.
    max_age: u64,
    max_bytes: i64,
    max_msgs: i64,
    max_msgs_per_subject: i64,
    pub(super) max_msg_size: i64,
    pub(super) num_replicas: usize,
    persist_mode: String,
    allow_rollup_hdrs: bool,
    no_ack: bool,
    sealed: bool,
    sources: Vec<Value>,
}

/// The settings of a new stream. Its messages are removed only by a purge: at `max_bytes` it refuses new ones.
pub(super) fn for_new_stream(name: &StreamName, replicas: usize, max_bytes: Option<u64>) -> Value {
    json!({
        "name": name.stream,
        "description": "A journal of Catga. Do not change or delete it.",
        "subjects": [name.subject],
        "storage": "file",
        "num_replicas": replicas,
        "retention": "limits",
        "discard": "new",
        "max_bytes": max_bytes.map_or(json!(-1), Value::from),
        "deny_delete": true,
    })
}

impl StreamSettings {
    /// Fails if the stream belongs to another program, or may lose records.
    pub(super) fn check(&self, name: &StreamName) -> Result<(), StoreError> {
        let stream = &name.stream;
        if !self.subjects.contains(&name.subject) {
            return Err(StoreError::Unusable(format!(
                "stream {stream} is not a journal of this application: set Catga__App to another name"
            )));
        }
        match self.problem() {
            Some(problem) => Err(StoreError::Unusable(format!("stream {stream} {problem}"))),
            None => Ok(()),
        }
    }

    fn problem(&self) -> Option<String> {
        let drops = |when: String, advice: &str| {
            Some(format!("drops messages {when}, and with them records of the journal: {advice}"))
        };
        // With `discard: new`, a full stream refuses new messages and keeps the old ones.
        let drops_old = self.discard != "new";
        if self.max_age > 0 {
            let age = in_words(Duration::from_nanos(self.max_age));
            return drops(format!("after {age}"), "set its max_age to 0");
        }
        if self.max_bytes > 0 && drops_old {
            return drops(format!("beyond {} bytes", self.max_bytes), "set its max_bytes to -1");
        }
        if self.max_msgs > 0 && drops_old {
            return drops(format!("beyond {}", self.max_msgs), "set its max_msgs to -1");
        }
        if self.max_msgs_per_subject > 0 {
            let when = format!("beyond {}", self.max_msgs_per_subject);
            return drops(when, "set its max_msgs_per_subject to -1");
        }
        let problems = [
            (
                self.retention != "limits",
                "drops messages that were read: set its retention to limits",
            ),
            (self.storage != "file", "is in memory: restore it into a stream with file storage"),
            (
                self.persist_mode == "async",
                "acknowledges messages before it writes them: restore it into a stream with the default persist_mode",
            ),
            (
                self.allow_rollup_hdrs,
                "lets one message replace all others: set its allow_rollup_hdrs to false",
            ),
            (self.no_ack, "does not acknowledge messages: set its no_ack to false"),
            (self.sealed, "is sealed: restore it into a stream that takes messages"),
            (
                self.subjects.len() > 1 || !self.sources.is_empty(),
                "also takes other messages: remove its other subjects and its sources",
            ),
        ];
        problems.into_iter().find(|(applies, _)| *applies).map(|(_, problem)| problem.to_owned())
    }
}

/// `duration` in the largest unit that divides it.
fn in_words(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    match units.into_iter().find(|(unit, _)| seconds > 0 && seconds.is_multiple_of(*unit)) {
        Some((unit, name)) if seconds == unit => format!("1 {name}"),
        Some((unit, name)) => format!("{} {name}s", seconds / unit),
        None => format!("{duration:?}"),
    }
}
