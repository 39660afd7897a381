use catga_core::{Command, Layer};

use super::Builder;
use crate::{Backend, Schedule};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Sends a command at each time of a cron expression; see [`Schedule`].
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "books.close")]
    /// # struct CloseBooks {}
    /// let builder = Catga::builder().schedule("close-books", "0 3 * * * Europe/Berlin", || CloseBooks {});
    /// ```
    #[must_use]
    pub fn schedule<C: Command>(
        self,
        name: impl Into<String>,
        cron: &str,
        command: impl Fn() -> C + Send + Sync + 'static,
    ) -> Self {
        self.schedule_with(Schedule::new(name, cron, move |_| command()))
    }

    /// Adds a [`Schedule`] that has options, or whose command needs the time of the occurrence.
    #[must_use]
    pub fn schedule_with(mut self, schedule: Schedule) -> Self {
        self.options.schedules.push(schedule);
        self
    }
}
