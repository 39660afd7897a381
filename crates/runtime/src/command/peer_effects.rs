pub(crate) mod reservations;
