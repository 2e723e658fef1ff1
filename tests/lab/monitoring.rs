//! Tests of findings, remedies, alerts, logs and metrics.

pub mod alerts;
pub mod degraded_states;
pub mod doctor;
pub mod doctor_slow;
pub mod logs_and_metrics;
pub mod remedies;
