//! What the answers of all questions have in common: their size, their clocks, and the members that gave none.

use std::ops::RangeInclusive;

use catga_operator_api::monitoring::{MissingNode, MissingReason};
use catga_runtime::Unanswered;
use catga_vocabulary::NodeName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

pub(crate) fn missing_reason(why: Unanswered) -> MissingReason {
    match why {
        Unanswered::Silent => MissingReason::Silent,
        Unanswered::NoOperatorRoutes => MissingReason::NoOperatorRoutes,
        Unanswered::Stopping => MissingReason::Stopping,
        Unanswered::TooLarge => MissingReason::TooLarge,
        Unanswered::Unreadable => MissingReason::Unreadable,
    }
}

/// By how much the clock of a member is ahead. That clock read `answered_ms` while this node `waited`.
///
/// It is rounded to seconds, so that the times of a member do not change from one answer to the next.
pub(crate) fn clock_offset_ms(waited: &RangeInclusive<u64>, answered_ms: u64) -> i64 {
    let nearest = answered_ms.max(*waited.start()).min(*waited.end());
    (((answered_ms as f64 - nearest as f64) / 1e3).round() * 1e3) as i64
}

/// A time of a member with that offset, on the clock of this node.
pub(crate) fn on_own_clock(ms: u64, offset_ms: i64) -> u64 {
    ms.saturating_add_signed(offset_ms.saturating_neg())
}

/// Keeps the first `items` that fit into `bytes_left` as JSON, and returns the number of the others.
pub(crate) fn fit<T: Serialize>(items: &mut Vec<T>, bytes_left: &mut usize) -> usize {
    let count = items.len();
    let mut kept = 0;
    while kept < count
        && let Ok(json) = serde_json::to_vec(&items[kept])
        && json.len() < *bytes_left
    {
        kept += 1;
        *bytes_left -= json.len() + 1;
    }
    items.truncate(kept);
    count - kept
}

/// Shortens `text` to at most `bytes_max` bytes and an ellipsis.
pub(crate) fn clip(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes_max)])
}

/// Reads a list that another release may have written, without the items of an unknown kind.
pub(crate) fn known_items<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    list: D,
) -> Result<Vec<T>, D::Error> {
    let items = Vec::<serde_json::Value>::deserialize(list)?;
    Ok(items.iter().filter_map(|item| T::deserialize(item).ok()).collect())
}

/// Separates the answers from the nodes that gave none.
pub(crate) fn answered<T>(
    all: Vec<(NodeName, Result<T, Unanswered>)>,
) -> (Vec<T>, Vec<MissingNode>) {
    let mut answers = Vec::new();
    let mut missing = Vec::new();
    for (node, answer) in all {
        match answer {
            Ok(answer) => answers.push(answer),
            Err(why) => {
                missing.push(MissingNode { node: node.to_string(), reason: missing_reason(why) })
            }
        }
    }
    (answers, missing)
}
