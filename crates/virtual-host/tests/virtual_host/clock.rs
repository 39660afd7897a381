//! The times that tests name.

use catga_virtual_host::{START, time};

#[test]
fn the_default_time_is_the_beginning_of_2026() {
    assert_eq!(START, time("2026-01-01T00:00:00Z"));
}

#[test]
#[should_panic(expected = "not a time such as 2026-11-21T09:30:00Z")]
fn an_invalid_time_is_reported() {
    time("noon");
}
