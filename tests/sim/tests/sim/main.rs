//! Simulated runs: fixed seeds that must pass, and searches for injected bugs.

mod crash_states;
mod searches;
mod seeds;
