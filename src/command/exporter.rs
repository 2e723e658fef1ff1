//! `mfsctl exporter`: serves the cluster's metrics over HTTP for Prometheus. The entry point is
//! [`run_exporter`].

mod collector;
mod server;

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use collector::MetricsCollector;

use crate::cli::value_args::seconds_parser;
use crate::context::CommandContext;
use crate::engine::interrupt::InterruptFlag;
use crate::error::{Error, Result};
use crate::report;

/// Serve the cluster's metrics over HTTP, for Prometheus
///
/// Collects data from all nodes at every --interval in the background, over
/// persistent connections. GET /metrics returns the latest data, with its age as a
/// metric. GET /healthz returns 200 while the data is fresh, otherwise 503. Changes
/// nothing.
///
/// There is no authentication: listen on the loopback address, or use a proxy that
/// authenticates. SIGTERM and Ctrl-C stop the exporter cleanly. A dashboard, alert
/// rules and units come with the manual (see `mfsctl docs exporter`).
///
/// Examples:
///   mfsctl exporter
///   mfsctl exporter --listen 127.0.0.1:9426 --interval 30
///   curl -s http://127.0.0.1:9426/metrics | grep mfs_cluster_healthy
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ExporterArgs {
    /// Address and port to listen on
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:9426")]
    pub listen: SocketAddr,
    /// Time from the start of one collection to the next, in seconds or with a unit
    #[arg(
        long,
        value_name = "TIME",
        default_value_t = 60,
        value_parser = seconds_parser(5, 3600)
    )]
    pub interval: u16,
}

/// Runs `mfsctl exporter`: collects metrics in the background and serves them over HTTP until a
/// signal arrives.
pub fn run_exporter(context: &CommandContext, args: &ExporterArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let listener = TcpListener::bind(args.listen).map_err(|e| {
        Error::failed(format!("{}: {e}", args.listen))
            .hint("another process may be listening on this address: choose another with --listen")
    })?;
    let address = listener.local_addr().unwrap_or(args.listen);
    let interrupt = InterruptFlag::listen().map_err(|e| Error::failed(format!("signals: {e}")))?;
    let interval = Duration::from_secs(u64::from(args.interval));
    let collector = MetricsCollector::start(
        cluster,
        Arc::clone(&context.connector),
        usize::from(context.global.jobs),
        interval,
        interrupt.clone(),
    );

    report::print_message(&format!(
        "metrics of {} on http://{address}/metrics, collected every {} s",
        collector.cluster, args.interval
    ));
    if !address.ip().is_loopback() {
        report::print_message(
            "warning: everybody who can reach this address can read names, addresses and state of \
             the cluster",
        );
    }

    server::serve_http(&listener, &|path| collector.handle_get(path), &|| {
        interrupt.is_requested() || collector.has_stopped()
    })
    .map_err(|e| Error::failed(format!("{address}: {e}")))?;
    if interrupt.is_requested() {
        return Ok(());
    }

    collector.join()?;
    Err(Error::failed("the background collection stopped unexpectedly")
        .hint("this is a bug in mfsctl: please report it"))
}
