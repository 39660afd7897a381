//! Steps, sends, commands and queries that another application runs, on simulated machines.

mod causes;
mod chains;
mod direct;
mod guards;
mod isolation;
mod long_names;
mod own_limits;
mod personal;
mod restores;
mod sends;
mod several_nodes;
mod slow_callees;
mod steps;
mod stored_turns;
mod waits;
mod wire;
