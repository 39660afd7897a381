use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, StreamName};
use catga_engine::{Directive, Verdict};
use prost::Message;

use super::new_journal::{activation_writes, is_new};
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::maintenance::own_effect;

const LOG_TARGET: &str = "catga_runtime::upkeep::single_node_upgrade";

/// The rollback window after the upgrade of a single node, in which the former build can still open the data.
const TRIAL: Duration = Duration::from_secs(24 * 3600);

/// The interval between checks. Each check records that the new build is still running.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// When a process without peers first ran with a build that supports a newer engine version.
#[derive(Clone, Copy, PartialEq, Message)]
struct TrialRecord {
    #[prost(uint32, tag = "1")]
    engine_version: u32,
    #[prost(uint64, tag = "2")]
    since_ms: u64,
    /// When such a build was last seen.
    #[prost(uint64, tag = "3")]
    seen_ms: u64,
}

/// Activates the engine version that this build supports in a journal without peers: at once in a new
/// journal, else after [`TRIAL`].
pub(crate) struct SingleNodeUpgrade(Arc<Commands>);

impl SingleNodeUpgrade {
    /// None if the node has peers or the newest version is active.
    pub(crate) fn of(commands: &Arc<Commands>) -> Option<Self> {
        let engine = commands.node.journal.engine();
        let is_due = commands.node.peers.is_none() && engine.supported > engine.active;
        is_due.then(|| Self(Arc::clone(commands)))
    }

    /// Runs until the version is active.
    pub(crate) async fn run(self) {
        let host = Arc::clone(&self.0.node.host);
        let work = self.0.node.supervisor.work(WorkKind::Task, "engine upgrade");
        loop {
            let remaining = match self.remaining().await {
                Ok(Duration::ZERO) => self.activate().await.map(|()| Duration::ZERO),
                remaining => remaining,
            };
            match remaining.inspect(|_| work.recovered()) {
                Ok(Duration::ZERO) => return,
                Ok(remaining) => host.sleep(remaining.min(CHECK_INTERVAL)).await,
                Err(fault) => host.sleep(work.failed(&fault)).await,
            }
        }
    }

    /// The remaining time of the trial. Starts a new trial if there is none or it was interrupted.
    async fn remaining(&self) -> Result<Duration, Fault> {
        let commands = &self.0;
        if is_new(&*commands.node.journal).await {
            return Ok(Duration::ZERO);
        }
        let supported = commands.node.journal.engine().supported;
        let key = StreamName::new("catga.engine", "trial");
        let now_ms = commands.node.host.wall_ms();
        let record = commands.node.journal.record(&key).await?;
        let trial = record.and_then(|head| TrialRecord::decode(head.value).ok());
        let since = |ms: u64| Duration::from_millis(now_ms.saturating_sub(ms));
        // A longer gap means that the node was rolled back to the former build, or that the clock was wrong.
        let goes_on =
            |trial: &TrialRecord| trial.engine_version == supported && since(trial.seen_ms) < TRIAL;
        let (since_ms, remaining) = match trial.filter(goes_on) {
            Some(trial) => (trial.since_ms, TRIAL.saturating_sub(since(trial.since_ms))),
            None => {
                tracing::info!(target: LOG_TARGET,
                    engine_version = supported,
                    hours = TRIAL.as_secs() / 3600,
                    "a newer engine version will be activated; until then the former build can open the data"
                );
                (now_ms, TRIAL)
            }
        };
        if !remaining.is_zero() {
            let trial = TrialRecord { engine_version: supported, since_ms, seen_ms: now_ms };
            // No older build runs beside this one, so the ids of subscribers need not wait a day for their secret.
            let mut writes = commands.secrets.writes(supported).await?;
            writes.put(key, Bytes::from(trial.encode_to_vec()));
            self.commit(writes, None).await?;
        }
        Ok(remaining)
    }

    pub(super) async fn activate(&self) -> Result<(), Fault> {
        let engine = self.0.node.journal.engine();
        let writes = activation_writes(&self.0, engine.supported).await?;
        self.commit(writes, Some(Directive::RaiseEngine { to: engine.supported })).await?;
        tracing::info!(target: LOG_TARGET,
            from = engine.active,
            to = engine.supported,
            "activated the engine version: builds that do not support it cannot open the data"
        );
        Ok(())
    }

    async fn commit(&self, writes: Writes, directive: Option<Directive>) -> Result<(), Fault> {
        match own_effect::commit(&self.0, writes, directive).await? {
            Verdict::Counted { .. } => Ok(()),
            verdict => Err(Fault::internal(format!("the engine rejected the effect: {verdict:?}"))),
        }
    }
}
