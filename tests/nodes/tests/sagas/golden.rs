//! Opens sagas that earlier releases have stored in `tests/golden`.

mod postponed;
mod receipts;
mod series;
