//! I4: a linearizable read shows everything that was acknowledged before it began, a read with a
//! session token what the session has seen, and local reads at one node are monotonic.
//!
//! *Source.* etcd #20418 (stale linearizable reads after a pause); Jepsen on Redis-Raft (2020,
//! stale reads); Terry et al., "Session guarantees for weakly consistent replicated data" (1994).
//! *Observed:* clients read any orders at any node and level and compare the result with what that
//! level guarantees. *When:* at every answer to a read.

use catga::read_models::ReadLevel;
use order_cluster::order::Order;

use super::Invariant;
use crate::Violation;
use crate::oracle::{OracleState, OrderState};

pub(crate) fn check_read(
    known: &mut OracleState,
    expected: &OrderState,
    shown: &Order,
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::Reads);
    expected.compare(shown).map_err(|what| Invariant::Reads.broken(what))
}

/// Creates the violation of a read that did not find an acknowledged order.
#[cold]
pub(crate) fn missing_order(
    known: &mut OracleState,
    product: &str,
    level: ReadLevel,
    rejection: impl std::fmt::Display,
) -> Violation {
    known.coverage.evaluated.count(Invariant::Reads);
    Invariant::Reads
        .broken(format!("a {level:?} read of acknowledged order {product} failed: {rejection}"))
}
