//! Carries a batch of imported lines from any node to the leader, and the leader's receipt back. Both travel as JSON.
//!
//! A batch says how much of the input comes before it, and a *receipt* says how much of the input is recorded, each as
//! a [`Prefix`]. The leader records a batch only if it starts exactly where the recorded part ends. So a batch can
//! safely be sent again when its receipt is lost, for example during an election.

use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode, Offset};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::line::Line;
use super::own_streams::Versions;
use super::{QUESTION, no_portable_events, recording};
use crate::node::NodeInner;
use crate::node::call::appending::wait_until_folded;
use crate::{Node, Question, Questions, Unanswered};

/// The maximum number of lines in a batch. The effects of all its lines are in flight together.
pub(super) const LINES_MAX: usize = 1000;

/// How long a batch is retried. That covers several elections.
const RETRY_TIME: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Asks the leader to record a batch.
const RECORD: Question =
    Question { name: QUESTION, bytes_max: 4 << 20, wait: Duration::from_secs(20) };

/// Identifies the first events of an input, by their number and their hash.
///
/// Each event import has a progress record in the journal, which holds the prefix that is recorded so far.
#[derive(Clone, Copy, PartialEq, prost::Message, Serialize, Deserialize)]
pub(super) struct Prefix {
    /// The number of events.
    #[prost(uint64, tag = "1")]
    pub(super) events: u64,
    /// The [hash](Line::hash_after) of their lines.
    #[prost(fixed64, tag = "2")]
    pub(super) hash: u64,
}

/// Consecutive lines of an input. A batch without lines only asks for a [`Receipt`].
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Batch {
    /// The name of the import.
    pub(super) name: String,
    /// The events before these lines. The leader records the lines only if the import has recorded exactly this prefix,
    /// so a repeated batch records nothing twice.
    pub(super) after: Prefix,
    /// Each line, with the prefix of the input that ends with it. Nodes send each pair as a two-element JSON array.
    pub(super) lines: Vec<(Prefix, Line)>,
    /// The leader refuses the batch, also one without lines, if one of these streams has another version.
    #[serde(default, skip_serializing_if = "Versions::is_empty")]
    pub(super) versions: Versions,
    /// True if the lines may follow the events of another event import.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) appends: bool,
}

/// Says how far an event import has come after a batch.
#[derive(Serialize, Deserialize)]
pub(super) struct Receipt {
    /// The events that the import has recorded. They may include all lines of the batch, its first lines, or none.
    pub(super) recorded: Prefix,
    /// The offset of the effect that has recorded the last of these events.
    pub(super) offset: Offset,
    /// The maximum size of a batch, which is the leader's `limits.command_bytes`.
    pub(super) bytes_max: usize,
    /// True if the journal is one of several shards, and so asks for [`Batch::versions`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) wants_versions: bool,
}

/// The leader's answer to another node. An error is the code and the message of a fault.
type Answer = Result<Receipt, (String, String)>;

pub(super) fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("its maps have texts as keys").into()
}

pub(super) fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Fault> {
    serde_json::from_slice(json)
        .map_err(|error| Fault::invalid(format!("malformed batch: {error}")))
}

/// Has the leader record the encoded `batch`, and returns the encoded receipt.
pub(super) async fn submit(node: &Node, batch: Bytes) -> Result<Bytes, Fault> {
    let context = &node.0.context;
    let retry_until = context.host.now() + RETRY_TIME;
    loop {
        context.lifecycle.check_call()?;
        match ask_leader(node, batch.clone()).await {
            Ok(receipt) => {
                // Wait until the views have folded the batch, so that they lag by at most one batch. Commands have to
                // wait for a view that lags.
                context.wait_applied(receipt.offset).await;
                wait_until_folded(&node.0, receipt.offset).await;
                return Ok(encode(&receipt));
            }
            // A retry is safe even if the batch may have been recorded, because of `Batch::after`.
            Err(fault) if fault.is_retryable() && context.host.now() < retry_until => {
                context.host.sleep(RETRY_PAUSE).await;
            }
            Err(fault) => return Err(fault),
        }
    }
}

/// Makes one attempt to record `batch`: on this node if it leads or has no peers, and otherwise on the leader.
async fn ask_leader(node: &Node, batch: Bytes) -> Result<Receipt, Fault> {
    if node.0.context.runs_here() {
        return Box::pin(recording::record(&node.0, &batch)).await;
    }

    let leader = node.0.context.journal.leadership().leader;
    let leader = leader.ok_or_else(|| Fault::new(FaultCode::NotLeader, "there is no leader"))?;
    match Questions::of(node).ask(&leader, RECORD, batch).await {
        Ok(answer) if answer.is_empty() => Err(no_portable_events(leader.as_str())),
        Ok(answer) => decode::<Answer>(&answer)?.map_err(|(code, message)| {
            Fault::new(FaultCode::parse(&code).unwrap_or(FaultCode::Internal), message)
        }),
        Err(why) => Err(Fault::new(FaultCode::InDoubt, format!("no receipt from {leader}: {why}"))),
    }
}

/// Records a batch that another node has passed to this one, and returns the encoded [`Answer`].
pub(super) async fn answer(node: &NodeInner, batch: Bytes) -> Result<Bytes, Unanswered> {
    let receipt = Box::pin(recording::record(node, &batch)).await;
    let answer: Answer =
        receipt.map_err(|fault| (fault.code().as_str().into(), fault.message().into()));
    Ok(encode(&answer))
}
