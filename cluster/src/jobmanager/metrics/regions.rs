//! The metrics of regions, of the copies between them, and of moves.

use super::sample;
use crate::jobmanager::region_monitor::Lead;
use crate::jobmanager::regions::status_of;
use crate::raft::generation_of;
use crate::regions::RegionView;
use tidegate_actors::cluster_client::{JobRegionStatus, RegionStatus};
use tidegate_engine::metrics::{Histogram, MetricSample, MetricValue, render_prometheus};

/// Returns the series of the leader of this term, in the format of Prometheus.
pub(super) fn render(term: u64, view: &RegionView<'_>, lead: &Lead) -> String {
    let mut samples = vec![MetricSample {
        scope: Vec::new(),
        ..sample("", "generation", &[], generation_of(term) as f64)
    }];
    let mut times = Vec::new();

    let status = status_of(view, lead);
    for region in &status.regions {
        add_region(region, lead, &mut samples, &mut times);
    }
    samples.extend(status.jobs.iter().filter_map(|job| lag_of(view, job)));
    samples.extend(status.jobs.iter().filter_map(protection_of));
    let interval = view.settings.replication_interval.as_secs_f64();
    samples.push(sample("replication", "interval.seconds", &[], interval));

    let recorded = &view.cluster_state.regions;
    for (kind, count, of_kind) in [
        ("planned", recorded.planned_moves, &lead.move_times),
        ("failover", recorded.failovers, &lead.failover_times),
    ] {
        let labels = [("kind", kind)];
        samples.push(counter("region", "moves", &labels, count));
        times.push(summary("region", "move.seconds", &labels, of_kind));
    }

    render_prometheus(&samples) + &in_seconds(&render_prometheus(&times))
}

fn add_region(
    region: &RegionStatus,
    lead: &Lead,
    samples: &mut Vec<MetricSample>,
    times: &mut Vec<MetricSample>,
) {
    // Prometheus renames `region` if its target has that label, too.
    let labels = ["region", "region_name"].map(|label| (label, region.name.as_str()));
    let gauge = |name, value: u32| sample("region", name, &labels, f64::from(value));
    let stats = lead.copies.stats.get(&region.name).cloned().unwrap_or_default();
    let missing = lead.copies.missing_bytes(&region.name);

    samples.extend([
        gauge("up", region.is_healthy.into()),
        gauge("active", (region.role == "active").into()),
        gauge("free.slots", region.free_slots),
        gauge("missing.slots", region.missing_slots),
        sample("replication", "lag.bytes", &labels, missing as f64),
        counter("replication", "bytes", &labels, stats.bytes),
        counter("replication", "copies", &labels, stats.copies),
        counter("replication", "failures", &labels, stats.failures),
    ]);
    samples.extend(region.is_endpoint_up.map(|is_up| gauge("endpoint.up", is_up.into())));
    times.push(summary("replication", "seconds", &labels, &stats.times));
}

/// Returns the work that a job with checkpoints would repeat. Without a copy, that is all of it.
fn lag_of(view: &RegionView<'_>, job: &JobRegionStatus) -> Option<MetricSample> {
    let record = view
        .cluster_state
        .jobs
        .get(&job.id)
        .filter(|record| record.spec.checkpoints && record.run > 0)?;
    let job_age_ms = (view.now - record.submitted).max(0) as u64;
    let seconds = job.copy_age_ms.unwrap_or(job_age_ms) as f64 / 1000.0;
    let labels = [("job_id", job.id.as_str()), ("job_name", job.name.as_str())];
    Some(sample("replication", "lag.seconds", &labels, seconds))
}

fn protection_of(job: &JobRegionStatus) -> Option<MetricSample> {
    let labels = [("job_id", job.id.as_str()), ("job_name", job.name.as_str())];
    Some(sample("replication", "protected", &labels, f64::from(job.is_protected?)))
}

fn counter(group: &str, name: &str, labels: &[(&str, &str)], count: u64) -> MetricSample {
    MetricSample { value: MetricValue::Counter(count), ..sample(group, name, labels, 0.0) }
}

fn summary(group: &str, name: &str, labels: &[(&str, &str)], times: &Histogram) -> MetricSample {
    MetricSample {
        value: MetricValue::Histogram(times.snapshot()),
        ..sample(group, name, labels, 0.0)
    }
}

/// Converts summaries from milliseconds to seconds. Histograms only hold whole numbers.
fn in_seconds(text: &str) -> String {
    let convert = |line: &str| {
        let (series, value) = line.rsplit_once(' ')?;
        let is_time = !line.starts_with('#') && !series.split('{').next()?.ends_with("_count");
        if !is_time {
            return None;
        }
        let millis: f64 = value.parse().ok()?;
        Some(format!("{series} {}\n", millis / 1000.0))
    };

    text.lines().map(|line| convert(line).unwrap_or_else(|| format!("{line}\n"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_in_seconds_and_their_count_as_it_is() {
        let times = Histogram::default();
        times.record(1500);
        let sample = summary("replication", "seconds", &[("region", "west")], &times);
        let text = in_seconds(&render_prometheus(&[sample]));
        for line in [
            "# TYPE tidegate_replication_seconds summary",
            "tidegate_replication_seconds{region=\"west\",quantile=\"1\"} 1.5",
            "tidegate_replication_seconds_sum{region=\"west\"} 1.5",
            "tidegate_replication_seconds_count{region=\"west\"} 1",
        ] {
            assert!(text.lines().any(|known| known == line), "{line}: {text}");
        }
    }
}
