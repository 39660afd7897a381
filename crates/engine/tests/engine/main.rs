//! The rules of the engine, its formats, and a model to compare it with.

mod codec;
mod fuzz;
mod model;
mod rules;
mod support;
