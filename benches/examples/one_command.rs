//! A service with one command: the code that any service needs.

mod counters;

counters::with_commands!(first: First = "counter.first");
