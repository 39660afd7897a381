//! Reading recorded events and past states, and importing and exporting events.

mod event_lines;
mod reading;
