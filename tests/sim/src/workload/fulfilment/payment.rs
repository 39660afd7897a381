/// The bank's record for one idempotency key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Payment {
    pub(crate) order: u64,
    /// `None` if no charge arrived before the refund. Also set for a declined charge.
    pub(crate) cents: Option<u64>,
    /// The simulated time of the first refund.
    pub(crate) refunded_ms: Option<u64>,
    pub(super) is_declined: bool,
}
