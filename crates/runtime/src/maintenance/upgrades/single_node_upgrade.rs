//! Activates a newer engine version on a node without peers, once the new build has run for a day.
//!
//! After the activation, the former build cannot open the data. So the new build first runs for a *trial* period in
//! which the former engine version stays active, and an operator can still roll back. A record in the journal lets the
//! trial go on across restarts.
//!
//! | state | what the task finds | next state |
//! |---|---|---|
//! | no trial | no record | trial |
//! | trial | the record is for another version, or was not updated for a day | trial, from its beginning |
//! | trial | a day has passed since the trial began | active |

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Directive, OLDEST_WRITTEN_ENGINE_VERSION, Verdict};
use catga_vocabulary::{Fault, StreamName};
use prost::Message;

use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::maintenance::own_effect;

/// The length of the trial, during which the former build can still open the data.
const TRIAL: Duration = Duration::from_secs(24 * 3600);

/// The interval between two checks of the trial. Each check records that the new build is still running.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// The record of a trial. Its times are wall times.
#[derive(Clone, Copy, PartialEq, Message)]
struct TrialRecord {
    /// The version that the build on trial supports.
    #[prost(uint32, tag = "1")]
    engine_version: u32,
    /// When the trial began.
    #[prost(uint64, tag = "2")]
    since_ms: u64,
    /// When a build that supports this version last checked the trial.
    #[prost(uint64, tag = "3")]
    seen_ms: u64,
}

/// The task that activates the engine version of this build on a node without peers.
pub(crate) struct SingleNodeUpgrade {
    commands: Arc<Commands>,
}

impl SingleNodeUpgrade {
    /// Returns the task; `None` if the node has peers, or if the newest version that this build supports is active.
    pub(crate) fn of(commands: &Arc<Commands>) -> Option<Self> {
        let is_needed = commands.node.peers.is_none() && has_newer_version(&commands.node);
        is_needed.then(|| Self { commands: Arc::clone(commands) })
    }

    /// Runs until the version is active.
    pub(crate) async fn run(self) {
        let node = &self.commands.node;
        let work = node.supervisor.work(WorkKind::Task, "engine upgrade");
        while has_newer_version(node) {
            let pause = match self.continue_trial().await {
                Ok(Duration::ZERO) => match self.activate().await {
                    Ok(()) => break,
                    Err(fault) => work.failed(&fault),
                },
                Ok(remaining) => {
                    work.recovered();
                    remaining.min(CHECK_INTERVAL)
                }
                Err(fault) => work.failed(&fault),
            };
            node.host.sleep(pause).await;
        }
        work.recovered();
    }

    /// Records that the trial goes on, and returns its remaining time; zero if the version may be activated. Begins a
    /// new trial if there is none, or if the last one was interrupted.
    async fn continue_trial(&self) -> Result<Duration, Fault> {
        let node = &self.commands.node;
        let supported = node.journal.engine().supported;
        let key = StreamName::new("catga.engine", "trial");
        let now_ms = node.host.wall_ms();
        let elapsed_since = |ms: u64| Duration::from_millis(now_ms.saturating_sub(ms));

        let record = node.journal.record(&key).await?;
        let recorded_trial = record.and_then(|head| TrialRecord::decode(head.value).ok());
        // Start the trial over if its record was not updated for a whole day. The node may have been rolled back to the
        // former build meanwhile, or the clock may have been wrong.
        let running_trial = recorded_trial.filter(|trial| {
            trial.engine_version == supported && elapsed_since(trial.seen_ms) < TRIAL
        });
        let since_ms = match running_trial {
            Some(trial) => trial.since_ms,
            None => {
                tracing::info!(
                    engine_version = supported,
                    hours = TRIAL.as_secs() / 3600,
                    "a newer engine version will be activated; until then the former build can open the data"
                );
                now_ms
            }
        };

        let remaining = TRIAL.saturating_sub(elapsed_since(since_ms));
        if !remaining.is_zero() {
            let trial = TrialRecord { engine_version: supported, since_ms, seen_ms: now_ms };
            let mut writes = Writes::default();
            writes.put(key, Bytes::from(trial.encode_to_vec()));
            self.commit(writes, None).await?;
        }
        Ok(remaining)
    }

    /// Activates the newest version that this build supports, without regard to the trial.
    async fn activate(&self) -> Result<(), Fault> {
        let engine = self.commands.node.journal.engine();
        let directive = Directive::RaiseEngine { to: engine.supported };
        self.commit(Writes::default(), Some(directive)).await?;
        tracing::info!(
            from = engine.active,
            to = engine.supported,
            "activated the engine version: builds that do not support it cannot open the data"
        );
        Ok(())
    }

    /// Commits an effect, and turns a rejection by the engine into a fault.
    async fn commit(&self, writes: Writes, directive: Option<Directive>) -> Result<(), Fault> {
        match own_effect::commit(&self.commands, writes, directive).await? {
            Verdict::Counted { .. } => Ok(()),
            verdict => Err(Fault::internal(format!("the engine rejected the effect: {verdict:?}"))),
        }
    }
}

/// True if the node supports a version that is not active, and to which the opening of its session does not raise the
/// journal. After a start with a full disk, that opening is still to come.
fn has_newer_version(node: &NodeContext) -> bool {
    let engine = node.journal.engine();
    engine.supported > engine.active.max(OLDEST_WRITTEN_ENGINE_VERSION)
}
