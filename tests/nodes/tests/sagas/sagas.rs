//! Sagas on simulated machines. What they share with sends and schedules is tested in [`crate::agenda`].

mod children;
mod cluster;
mod compensation;
mod costs;
mod events;
mod id_salts;
mod long_lives;
mod pauses;
mod random_functions;
mod releases;
mod retry_policy;
mod rules;
mod steps;
