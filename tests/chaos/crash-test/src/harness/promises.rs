//! Compares the orders of a node with what its clients were told.

use std::collections::BTreeMap;

use super::Order;

/// What a client may expect of its key.
#[derive(Debug)]
pub struct Promise {
    /// The key, which is also the product of its order.
    pub key: String,
    /// The order that was acknowledged. Without one, the key may have one order or none.
    pub order: Option<Order>,
    /// The order is newer than the backup that was restored.
    pub may_be_lost: bool,
}

/// How the orders of a node differ from the promises. The lists have keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// The number of orders that are as they were acknowledged.
    pub kept: usize,
    /// The number of missing orders that may be lost.
    pub lost_as_announced: usize,
    /// The other missing orders.
    pub lost: Vec<String>,
    /// Orders that differ from their acknowledgements.
    pub changed: Vec<String>,
    /// Keys with several orders.
    pub doubled: Vec<String>,
    /// Orders that no client has sent.
    pub foreign: Vec<String>,
}

impl Comparison {
    /// Compares `orders` with `promises`.
    pub fn of(promises: &[Promise], orders: &[Order]) -> Self {
        let mut by_key = BTreeMap::<&str, Vec<&Order>>::new();
        for order in orders {
            by_key.entry(&order.product_id).or_default().push(order);
        }
        let mut comparison = Self::default();
        for promise in promises {
            let key = promise.key.clone();
            let found = by_key.remove(key.as_str()).unwrap_or_default();
            match (&promise.order, found.as_slice()) {
                (_, [_, _, ..]) => comparison.doubled.push(key),
                (None, _) => {}
                (Some(promised), [order]) if promised == *order => comparison.kept += 1,
                (Some(_), [_]) => comparison.changed.push(key),
                (Some(_), []) if promise.may_be_lost => comparison.lost_as_announced += 1,
                (Some(_), []) => comparison.lost.push(key),
            }
        }
        comparison.foreign = by_key.into_keys().map(str::to_owned).collect();
        comparison
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn placed(key: &str, id: u8) -> Order {
        let order = json!({
            "orderId": format!("00000000-0000-0000-0000-{id:012}"),
            "status": "created",
            "productId": key,
            "quantity": 1,
            "customerId": "ann",
            "createdAt": "2027-01-01T00:00:00.000Z",
        });
        serde_json::from_str(&order.to_string()).expect("an order")
    }

    #[test]
    fn only_an_announced_loss_and_an_unanswered_request_are_excused() {
        let acknowledged = |key: &str, id| Promise {
            key: key.to_owned(),
            order: Some(placed(key, id)),
            may_be_lost: false,
        };
        let unanswered =
            |key: &str| Promise { key: key.to_owned(), order: None, may_be_lost: false };
        let promises = [
            acknowledged("kept", 1),
            acknowledged("lost", 2),
            acknowledged("changed", 3),
            acknowledged("doubled", 4),
            Promise { may_be_lost: true, ..acknowledged("late", 5) },
            unanswered("absent"),
            unanswered("present"),
            unanswered("twice"),
        ];
        let orders = [
            placed("kept", 1),
            placed("changed", 6),
            placed("doubled", 4),
            placed("doubled", 7),
            placed("present", 8),
            placed("twice", 9),
            placed("twice", 10),
            placed("trial", 11),
        ];
        let expected = Comparison {
            kept: 1,
            lost_as_announced: 1,
            lost: vec!["lost".to_owned()],
            changed: vec!["changed".to_owned()],
            doubled: vec!["doubled".to_owned(), "twice".to_owned()],
            foreign: vec!["trial".to_owned()],
        };
        assert_eq!(Comparison::of(&promises, &orders), expected);
    }
}
