//! Replicas on disk: snapshot transfer and repair of the history.

mod catch_up;
mod nodes;
mod repair;
