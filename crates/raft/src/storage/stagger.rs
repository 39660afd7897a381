//! Staggers the checkpoints of members.
//!
//! All members apply the same bytes. With one pace, they would all write their checkpoints at the same moment, and no
//! quorum would have a quiet disk.

/// Paces differ by multiples of this. Applying fewer bytes takes too short a time to keep two checkpoints apart.
const STEP_BYTES: usize = 256 << 10;

/// Its multiples have the most evenly spread fractions, so names that count up get paces far from each other.
const GOLDEN_RATIO: f64 = 0.618;

/// The bytes between two checkpoints of `member`: up to a quarter fewer than the `configured` ones, which bound its
/// memory.
pub(super) fn checkpoint_bytes(configured: usize, member: &str) -> usize {
    let share = (member.bytes().map(f64::from).sum::<f64>() * GOLDEN_RATIO).fract();
    let steps = configured / 4 / STEP_BYTES;
    configured - (share * steps as f64) as usize * STEP_BYTES
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn five_members_whose_names_count_up_have_five_paces() {
        for pattern in ["node#", "orders-#", "orders-#.orders.svc", "10.0.0.1#:5001"] {
            let name = |number: u8| pattern.replace('#', &number.to_string());
            let paces = BTreeSet::from_iter((0..5).map(|it| checkpoint_bytes(8 << 20, &name(it))));
            assert_eq!(paces.range(6 << 20..=8 << 20).count(), 5, "{pattern}: {paces:?}");
        }
    }

    #[test]
    fn a_short_pace_stays() {
        for configured in [0, 1, 1 << 20] {
            assert_eq!(checkpoint_bytes(configured, "node1"), configured);
        }
    }
}
