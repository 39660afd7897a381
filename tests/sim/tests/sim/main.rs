//! Simulated runs: fixed seeds that must pass, and searches for injected bugs.

mod coverage;
mod crash_states;
mod node_deliveries;
mod searches;
mod seeds;
