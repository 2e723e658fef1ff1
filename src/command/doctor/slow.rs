//! `mfsctl doctor slow`: finds out what is making the cluster slow right now. The entry point is
//! [`run_doctor_slow`].

use std::time::Duration;

use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::health::{is_healthy, slow};
use crate::inventory::model::Cluster;
use crate::report::{self, doctor, table};
use crate::workflow::usage::measure_usage;

/// Time between the two samples. It is long enough that a brief job does not dominate the
/// measurement.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs `mfsctl doctor slow`: samples the cluster's load and prints the causes of slowness. Fails
/// with the first cause if they make the cluster unhealthy.
pub fn run_doctor_slow(context: &CommandContext, cluster: &Cluster) -> Result<()> {
    let usage = measure_usage(context, cluster, SAMPLE_INTERVAL)?;
    let name = &cluster.name;
    let causes = slow::diagnose_slowness(cluster, &usage);
    if context.is_json() {
        report::print_json(&doctor::slowness_json(name, &causes, &usage));
    } else {
        report::print_data(&doctor::render_slowness_causes(
            name,
            &causes,
            &usage.unknown,
            context.color,
            table::terminal_width(),
        ));
    }

    match causes.first() {
        Some(first) if !is_healthy(&causes) => {
            Err(Error::failed(format!("{name}: {}: {}", first.subject, first.message)))
        }
        _ => Ok(()),
    }
}
