use catga_vocabulary::Position;
use serde::{Deserialize, Serialize};

use crate::{Outcome, Rejection, Reply, ReturnedOrder};

/// A request of a client and its outcome.
///
/// Each attempt is a separate operation, even under the same key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// Unique number in the history.
    pub number: u64,
    /// The client, which sends one request at a time.
    pub client: u32,
    /// The node that received the request.
    pub node: u32,
    /// Time of sending, in nanoseconds of a monotonic clock shared by all clients.
    pub invoked: u64,
    /// Time of the response or timeout.
    pub returned: u64,
    /// The order, identified by its unique product, because its id is unknown before it exists.
    pub order: String,
    /// The request.
    pub action: Action,
    /// The `Idempotency-Key`: all operations with one key are attempts of one command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// The outcome.
    pub outcome: Outcome,
    /// The `Catga-Position` of the answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// False if the node did not yet show the effect (`Catga-Visible`).
    pub visible: bool,
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Create the order.
    Create {
        /// The customer.
        customer: String,
        /// The quantity.
        quantity: u32,
    },
    /// Cancel the order.
    Cancel {
        /// Its id.
        id: String,
        /// The reason, which is unique.
        reason: String,
    },
    /// Read the order.
    Get {
        /// Its id.
        id: String,
        /// Read level.
        level: Level,
        /// Session token.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        token: Option<Position>,
    },
    /// List the orders of a customer, linearizably.
    List {
        /// The customer.
        customer: String,
    },
}

/// Read level (`Catga-Read`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// The node's local state.
    Local,
    /// At least the position of the session token.
    Session,
    /// Everything that was acknowledged before the read.
    Linearizable,
}

impl Operation {
    /// Returns true for commands.
    pub fn is_command(&self) -> bool {
        matches!(self.action, Action::Create { .. } | Action::Cancel { .. })
    }

    /// Returns true if the answer is a reply or a rejection.
    pub fn is_answered(&self) -> bool {
        matches!(self.outcome, Outcome::Ok(_) | Outcome::Rejected(_))
    }

    /// Returns the order in the reply, if there is one.
    pub fn shown(&self) -> Option<&ReturnedOrder> {
        match &self.outcome {
            Outcome::Ok(Reply::Order(order)) => Some(order),
            _ => None,
        }
    }

    /// Returns the rejection, if there is one.
    pub fn rejection(&self) -> Option<&Rejection> {
        match &self.outcome {
            Outcome::Rejected(rejection) => Some(rejection),
            _ => None,
        }
    }
}
