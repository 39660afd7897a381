//! Opens sagas that earlier releases have stored in `tests/golden`.

mod paused;
mod postponed;
mod receipts;
mod series;
