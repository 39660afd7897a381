//! The service of `one_command` with four further commands.

mod counters;

counters::with_commands!(
    first: First = "counter.first",
    second: Second = "counter.second",
    third: Third = "counter.third",
    fourth: Fourth = "counter.fourth",
    fifth: Fifth = "counter.fifth"
);
