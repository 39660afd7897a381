use crate::{Model, Status};

/// The sequential specification of an order: it is created once and cancelled at most once, and a
/// retried command returns its first answer.
#[derive(Clone, Copy, Debug, Default)]
pub struct OrderModel;

/// State of an order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct OrderState {
    /// `None` before the order exists.
    status: Option<Status>,
    /// The immutable fields, once an answer has shown them.
    details: Option<DetailsId>,
    /// Results by key, for keys that are used more than once. Rejected second cancellations are
    /// left out, because a retry is rejected as well.
    done: Vec<(u32, Done)>,
}

/// Identifies the immutable fields of an order: id, product, quantity, customer, time.
pub type DetailsId = u32;

/// A call on an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderCall {
    /// Create, with the number of its key if that is used more than once.
    Create(Option<u32>),
    /// Cancel, with the number of its key if that is used more than once.
    Cancel(Option<u32>),
    /// Read.
    Get,
}

/// A response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderAnswer {
    /// The order.
    Order(DetailsId, Status),
    /// The order does not exist.
    NotFound,
    /// The order was already cancelled.
    AlreadyCancelled,
    /// Any other answer, which is always an anomaly.
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Done {
    Created,
    Cancelled,
    NotFound,
    AlreadyCancelled,
}

impl Model for OrderModel {
    const ONCE: bool = true;

    type State = OrderState;
    type Call = OrderCall;
    type Answer = OrderAnswer;

    fn begin(&self) -> OrderState {
        OrderState::default()
    }

    fn step(
        &self,
        state: &OrderState,
        call: &OrderCall,
        answer: Option<&OrderAnswer>,
    ) -> Option<OrderState> {
        let mut after = state.clone();
        let (key, done) = match *call {
            OrderCall::Get => {
                return after.takes(state.status, answer).then_some(after);
            }
            OrderCall::Create(key) | OrderCall::Cancel(key) => (key, state.done_under(key)),
        };
        let done = match (done, call, state.status) {
            (Some(done), ..) => done,
            (None, OrderCall::Create(_), None) => {
                after.status = Some(Status::Created);
                Done::Created
            }
            // Each product is ordered under one key, so a second creation never succeeds.
            (None, OrderCall::Create(_), Some(_)) => return answer.is_none().then_some(after),
            (None, _, None) => Done::NotFound,
            (None, _, Some(Status::Created)) => {
                after.status = Some(Status::Cancelled);
                Done::Cancelled
            }
            (None, _, Some(Status::Cancelled)) => Done::AlreadyCancelled,
        };
        if let Some(key) = key.filter(|_| done != Done::AlreadyCancelled)
            && let Err(at) = after.done.binary_search_by_key(&key, |(key, _)| *key)
        {
            after.done.insert(at, (key, done));
        }
        let fits = match (done, answer) {
            (Done::Created, _) => after.takes(Some(Status::Created), answer),
            (Done::Cancelled, _) => after.takes(Some(Status::Cancelled), answer),
            (Done::NotFound, _) => after.takes(None, answer),
            (Done::AlreadyCancelled, Some(answer)) => *answer == OrderAnswer::AlreadyCancelled,
            (Done::AlreadyCancelled, None) => true,
        };
        fits.then_some(after)
    }

    fn only_reads(&self, call: &OrderCall, answer: &OrderAnswer) -> bool {
        *call == OrderCall::Get || *answer == OrderAnswer::AlreadyCancelled
    }
}

impl OrderState {
    fn done_under(&self, key: Option<u32>) -> Option<Done> {
        let at = self.done.binary_search_by_key(&key?, |(key, _)| *key).ok()?;
        Some(self.done[at].1)
    }

    /// Returns true if `answer` matches `status`, and stores the immutable fields that it shows.
    fn takes(&mut self, status: Option<Status>, answer: Option<&OrderAnswer>) -> bool {
        match (answer, status) {
            (None, _) | (Some(OrderAnswer::NotFound), None) => true,
            (Some(OrderAnswer::Order(details, shown)), Some(status)) => {
                *shown == status && *self.details.get_or_insert(*details) == *details
            }
            _ => false,
        }
    }
}
