//! Computes the load from metrics whose needed cores are known.

use super::*;
use crate::monitoring::figures::EdgeFigures;
use crate::pressure::Arrivals;
use tidegate_engine::channel::EdgeKind;
use tidegate_engine::graph::{JobSettings, SOURCE_KIND};
use tidegate_engine::job::{GraphRef, Job};

const WINDOW_TIME: Duration = Duration::from_secs(30);

/// Returns a job in which the sources `orders` and `rates` feed `join`. Each vertex has its own actors.
fn job(parallelism: u32) -> Job {
    let graph = GraphRef::default();
    graph.edit(|g| {
        let operators = [("orders", SOURCE_KIND), ("rates", SOURCE_KIND), ("join", "sink")];
        let [orders, rates, join] = operators.map(|(name, kind)| {
            let task = g.add_task();
            let vertex = g.add_vertex(task);
            g.add_operator(vertex, name, kind);
            g.set_factory(task, Arc::new(|_| unreachable!("nothing runs")));
            vertex
        });
        g.vertex_mut(rates).parallelism = Some(1);
        for from in [orders, rates] {
            let edge = g.add_edge(from, Some(join), EdgeKind::Hash);
            g.register_edge_type::<u64, tidegate_engine::exchange::ByKey<fn(&u64) -> u64, u64>>(
                edge,
            );
        }
    });
    let settings = JobSettings { parallelism, ..JobSettings::default() };
    graph.finish("join", settings).expect("a sound graph")
}

/// Returns 40 seconds of a job that reads 1,000 orders and 100 rates per second, and filters 9 of 10 orders out. Orders
/// keep 0.2 threads busy, rates 0.1, and the join 0.6.
fn history(parallelism: u32, change: impl Fn(u64, &mut JobFigures)) -> Vec<Arc<JobFigures>> {
    let vertex = |in_rate, busy: f64, subtasks: u32| VertexFigures {
        in_rate,
        busy: busy / f64::from(subtasks),
        busiest: busy / f64::from(subtasks),
        ..VertexFigures::default()
    };
    let edge = EdgeFigures { rate: 100.0, ..EdgeFigures::default() };
    let second = |second| {
        let mut figures = JobFigures {
            uptime_ms: second * 1000,
            status: JobStatus::Running,
            attempt: 1,
            cpu: 0.9,
            vertices: vec![
                vertex(1000.0, 0.2, parallelism),
                vertex(100.0, 0.1, 1),
                vertex(200.0, 0.6, parallelism),
            ],
            edges: vec![edge.clone(); 2],
            ..JobFigures::default()
        };
        change(second, &mut figures);
        Arc::new(figures)
    };
    (1..=40).map(second).collect()
}

fn load(parallelism: u32, change: impl Fn(u64, &mut JobFigures)) -> Option<JobLoad> {
    measure_load(&job(parallelism), &history(parallelism, change), WINDOW_TIME)
}

#[test]
fn the_needed_cores_do_not_depend_on_the_size() {
    for parallelism in [1, 2, 8] {
        let load = load(parallelism, |_, _| {}).expect("the window is full");
        assert!((load.needed_cores - 0.9).abs() < 1e-9, "{load:?}");
        assert_eq!(
            (load.parallelism, load.arriving, load.backlog, load.obstacle),
            (parallelism, 1100.0, None, None)
        );
    }
}

#[test]
fn a_growing_backlog_counts_for_the_tasks_that_its_records_reach() {
    let load = load(2, |second, figures| figures.vertices[0].pending = Some(2000 * second));
    let load = load.expect("the window is full");
    assert_eq!((load.arriving, load.processed, load.backlog), (3100.0, 1100.0, Some(62_000)));
    let factor = (3000.0 + 62_000.0 / 300.0) / 1000.0;
    // Half of the join's input comes from the orders.
    let expected = 0.2 * factor + 0.1 + 0.6 * (factor + 1.0) / 2.0;
    assert!((load.needed_cores - expected).abs() < 1e-9, "{load:?}");
}

#[test]
fn a_burst_is_no_backlog() {
    let load = load(2, |second, figures| {
        figures.vertices[0].pending = Some(5000 * u64::from(second % 5 == 3))
    });
    assert_eq!(load.and_then(|load| load.backlog), Some(0));
}

#[test]
fn a_restart_within_the_window_leaves_no_load() {
    assert_eq!(load(2, |second, figures| figures.attempt += u32::from(second > 20)), None);
    assert!(load(2, |second, figures| figures.attempt += u32::from(second > 5)).is_some());
    assert_eq!(measure_load(&job(2), &history(2, |_, _| {})[..29], WINDOW_TIME), None);
}

#[test]
fn an_obstacle_counts_if_most_intervals_or_the_last_third_have_it() {
    let from = |first| {
        load(2, |second, figures| {
            figures.obstacle = (second >= first).then(|| "A hot key.".to_owned())
        })
        .unwrap()
        .obstacle
    };
    assert_eq!(from(20).as_deref(), Some("A hot key."));
    assert_eq!(from(30).as_deref(), Some("A hot key."));
    assert_eq!(from(35), None);
}

#[test]
fn behind_an_exchange_a_job_exceeds_its_partitions_in_steps() {
    let limit = |parallelism| {
        load(parallelism, |_, figures| figures.vertices[0].input.partitions = 2)
            .unwrap()
            .partition_limit
            .unwrap()
            .parallelism
    };
    assert_eq!([1, 2, 4].map(limit), [4, 4, 8]);
}

#[test]
fn transactions_need_the_cores_of_their_mean_rate() {
    let job = job(2);
    for period in [10, 60, 180, 600] {
        let mut arrivals = Arrivals::default();
        let mut history = Vec::new();
        let mut read = 0;

        // 1,000 records per second need one of two cores. The job starts in the middle of a transaction.
        for second in 0..4 * period + 100 {
            let arrived = (second + period / 2) / period * period * 1000;
            let rate = (arrived - read).min(2000);
            read += rate;
            arrivals.add(second as f64, Some(arrived));

            let mut source = VertexFigures {
                in_rate: rate as f64,
                busy: rate as f64 / 2000.0,
                pending: Some(arrived - read),
                ..VertexFigures::default()
            };
            source.input.bursts = arrivals.bursts();
            history.push(Arc::new(JobFigures {
                uptime_ms: second * 1000,
                status: JobStatus::Running,
                vertices: vec![source],
                ..JobFigures::default()
            }));

            let kept = &history[history.len().saturating_sub(600)..];
            let cores = measure_load(&job, kept, WINDOW_TIME).unwrap_or_default().needed_cores;
            let least = if second > 2 * period + 30 { 0.95 } else { 0.0 };
            assert!(
                (least..1.05).contains(&cores),
                "{cores} cores in second {second}, with commits each {period} s"
            );
        }
    }
}
