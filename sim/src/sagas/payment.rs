/// What the bank has recorded under one idempotency key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Payment {
    pub(crate) order: u64,
    /// None if no charge has arrived before the refund. A declined charge holds its amount too.
    pub(crate) cents: Option<u64>,
    /// The simulated time of the first refund.
    pub(crate) refunded_ms: Option<u64>,
    pub(super) is_declined: bool,
}
