use std::sync::Arc;

use catga_core::Offset;
use catga_journal::Watermark;

use crate::race::yield_now;

/// The watermarks of the projections and tables that one service reads. Waits skip quarantined views.
#[derive(Clone, Debug, Default)]
pub(crate) struct Views(Arc<[Arc<Watermark>]>);

impl Views {
    pub(crate) fn new(watermarks: Vec<Arc<Watermark>>) -> Self {
        Self(watermarks.into())
    }

    /// Waits until all views are folded up to `offset` or quarantined.
    pub(crate) async fn reach(&self, offset: Offset) {
        for folded in &*self.0 {
            folded.reach(offset).await;
        }
    }

    /// True if all views are folded up to `offset`. A quarantined one may never be.
    pub(crate) fn are_at(&self, offset: Offset) -> bool {
        self.0.iter().all(|folded| folded.get() >= offset)
    }

    /// Like [`are_at`](Self::are_at), but yields once if not. The folds were woken before the caller and have
    /// usually finished then, which is cheaper than waiting for them.
    pub(crate) async fn are_at_after_yield(&self, offset: Offset) -> bool {
        if self.are_at(offset) {
            return true;
        }
        yield_now().await;
        self.are_at(offset)
    }

    /// The offset of the view that is furthest behind, or `applied` if the service has none. A quarantined view does
    /// not count: it rejects reads, and would make each effect with a `Tx::require` conflict for good.
    pub(crate) fn offset(&self, applied: Offset) -> Offset {
        let readable = self.0.iter().filter_map(|folded| {
            let offset = folded.get();
            (offset >= applied || !folded.is_closed()).then_some(offset)
        });
        readable.min().unwrap_or(applied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarantined_view_does_not_hold_back_the_offset_of_the_others() {
        let [behind, stopped] = [7, 3].map(|offset| Arc::new(Watermark::new(Offset(offset))));
        let both = Views::new(vec![behind, stopped.clone()]);
        assert_eq!(both.offset(Offset(9)), Offset(3));
        stopped.close();
        assert_eq!(both.offset(Offset(9)), Offset(7));
        assert_eq!(Views::new(vec![stopped]).offset(Offset(9)), Offset(9));
    }
}
