//! Steps, sends, commands and queries that another application runs, on simulated machines.

mod causes;
mod chains;
mod direct;
mod guards;
mod isolation;
mod own_limits;
mod restores;
mod sends;
mod several_nodes;
mod slow_callees;
mod steps;
mod stored_turns;
mod waits;
mod wire;
