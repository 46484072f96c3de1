//! Computes the load from metrics whose needed cores are known.

use super::*;
use crate::monitoring::figures::EdgeFigures;
use tidegate_engine::channel::EdgeKind;
use tidegate_engine::graph::{JobSettings, SOURCE_KIND};
use tidegate_engine::job::{GraphRef, Job};

const WINDOW_TIME: Duration = Duration::from_secs(30);

/// Returns a job in which the sources `orders` and `rates` feed `join`. Each vertex has its own actors.
fn job(parallelism: u32) -> Job {
    let graph = GraphRef::default();
    graph.edit(|g| {
        let operators = [
            ("orders", SOURCE_KIND),
            ("rates", SOURCE_KIND),
            ("join", "sink"),
        ];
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
    let settings = JobSettings {
        parallelism,
        ..JobSettings::default()
    };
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
    let edge = EdgeFigures {
        rate: 100.0,
        ..EdgeFigures::default()
    };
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
    measure_load(
        &job(parallelism),
        &history(parallelism, change),
        WINDOW_TIME,
    )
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
    let load = load(2, |second, figures| {
        figures.vertices[0].pending = Some(2000 * second)
    });
    let load = load.expect("the window is full");
    assert_eq!(
        (load.arriving, load.processed, load.backlog),
        (3100.0, 1100.0, Some(62_000))
    );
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
    assert_eq!(
        load(2, |second, figures| figures.attempt +=
            u32::from(second > 20)),
        None
    );
    assert!(
        load(2, |second, figures| figures.attempt +=
            u32::from(second > 5))
        .is_some()
    );
    assert_eq!(
        measure_load(&job(2), &history(2, |_, _| {})[..29], WINDOW_TIME),
        None
    );
}

#[test]
fn obstacles_are_named() {
    let obstacle =
        |change: &dyn Fn(u64, &mut JobFigures)| load(2, change).and_then(|load| load.obstacle);
    let skew_from = |first: u64| {
        obstacle(&|second, figures| {
            if second >= first {
                (figures.diagnosis.kind, figures.diagnosis.text) =
                    (Bottleneck::Skew, "A hot key.".to_owned());
            }
        })
    };
    assert_eq!(
        (skew_from(20).as_deref(), skew_from(35)),
        (Some("A hot key."), None)
    );
    assert!(
        obstacle(&|_, figures| figures.cpu = 0.05)
            .is_some_and(|text| text.contains("blocks its threads"))
    );
    let hot = obstacle(&|_, figures| {
        (figures.vertices[2].busy, figures.vertices[2].busiest) = (0.5, 0.9)
    });
    assert!(hot.is_some_and(|text| text.ends_with("busy 90 % of the time, and the others 10 %.")));
    let fixed = obstacle(&|_, figures| figures.vertices[1].busiest = 0.95);
    assert_eq!(
        fixed.as_deref(),
        Some("'rates' holds the job back, and its parallelism is fixed.")
    );
}
