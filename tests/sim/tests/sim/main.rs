//! Simulated runs with fixed seeds that must pass.

mod crash_states;
mod seeds;
