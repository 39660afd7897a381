use std::fmt;

use catga_vocabulary::{Condition, DomainError, RecordedEvent};

use super::Then;
use crate::events::IntoEvents;
use crate::past::PastEvents;

/// Checks of the conditions.
impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Checks the conditions of the effect, in any order.
    ///
    /// [`then_conflicts_with`](Self::then_conflicts_with) checks the conflicts that they detect.
    ///
    /// # Panics
    /// If the conditions differ.
    #[track_caller]
    pub fn then_conditions(self, expected: impl IntoIterator<Item = Condition>) -> Self {
        let mut unmet: Vec<_> = self.staged.conditions.clone();
        let mut missing = Vec::new();
        for condition in expected {
            match unmet.iter().position(|left| *left == condition) {
                Some(place) => drop(unmet.remove(place)),
                None => missing.push(condition),
            }
        }
        assert!(
            missing.is_empty() && unmet.is_empty(),
            "then_conditions, after {}:\n  missing {missing:?}\n  not expected {unmet:?}",
            self.name
        );
        self
    }

    /// Checks that the effect conflicts with another command that records these events first. The handler
    /// would then run again.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Clone, Serialize, Deserialize)]
    /// # #[event(name = "seat.taken", stream = Seat, key = seat)]
    /// # struct SeatTaken { seat: u32, by: String }
    /// # #[derive(Clone)]
    /// # struct Seat;
    /// # #[aggregate(name = "seat")]
    /// # impl Seat { fn taken(_event: &SeatTaken) -> Self { Self } }
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "seat.take", reply = ())]
    /// # struct TakeSeat { seat: u32 }
    /// # struct Seats;
    /// # #[service]
    /// # impl Seats {
    /// #     async fn take(&self, cmd: TakeSeat, tx: &mut Tx) -> Answer<()> {
    /// #         tx.create(SeatTaken { seat: cmd.seat, by: "ann".into() })?;
    /// #         Ok(())
    /// #     }
    /// # }
    /// use catga_testkit::given;
    ///
    /// given()
    ///     .when(&Seats, TakeSeat { seat: 7 })
    ///     .then_conflicts_with([SeatTaken { seat: 7, by: "bob".into() }])
    ///     .then_counts_despite([SeatTaken { seat: 8, by: "bob".into() }]);
    /// ```
    ///
    /// # Panics
    /// If there is no conflict.
    #[track_caller]
    pub fn then_conflicts_with(self, others: impl IntoEvents) -> Self {
        let after = self.after(others);
        assert!(
            self.conflict(&after).is_some(),
            "then_conflicts_with, after {}:\n  expected a conflict, but its effect counts \
             after any of these events; its conditions are {:?}",
            self.name,
            self.staged.conditions
        );
        self
    }

    /// Checks that the effect does not conflict with another command that records these events first.
    ///
    /// # Panics
    /// If it would conflict.
    #[track_caller]
    pub fn then_counts_despite(self, others: impl IntoEvents) -> Self {
        let after = self.after(others);
        if let Some((condition, event)) = self.conflict(&after) {
            panic!(
                "then_counts_despite, after {}:\n  expected that its effect counts, but it \
                 conflicts with `{}` in {}: its condition is {condition:?}",
                self.name, event.name, event.meta.stream
            );
        }
        self
    }

    /// The given events, followed by the events of another command.
    #[track_caller]
    fn after(&self, others: impl IntoEvents) -> PastEvents {
        self.given.clone().events(others).past
    }

    fn conflict<'a>(&'a self, past: &'a PastEvents) -> Option<(&'a Condition, &'a RecordedEvent)> {
        self.staged.conditions.iter().find_map(|it| Some((it, past.conflict(it)?)))
    }
}
