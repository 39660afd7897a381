//! Forgetting ended streams and sagas, what delays that, and the compaction of the history.

mod compaction;
mod forgetting;
mod held_retention;
mod holds;
mod live_data;
mod misses;
