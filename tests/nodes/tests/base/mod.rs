//! What all features share: the attempts and stalls of background work, the texts of errors, and telemetry.

mod attempts;
mod error_texts;
mod foreign_errors;
mod outages;
mod stalls;
mod telemetry;
