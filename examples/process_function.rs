//! Reports each sensor that falls silent for a minute, with state and a timer.

use tidegate::prelude::*;

/// Reports a sensor when its latest signal is a minute old.
#[derive(Clone)]
struct Watchdog;

impl KeyedProcessFunction<u32, u32> for Watchdog {
    type Out = String;
    type State = ValueState<u32, Timestamp>;

    fn open(
        &mut self,
        states: &mut KeyedStates<u32>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.value("deadline")
    }

    fn process<C: Collector<String>>(
        &mut self,
        deadline: &mut Self::State,
        cx: &ProcessContext<'_, u32>,
        _sensor: u32,
        _: &mut C,
    ) -> Result {
        let next = cx.timestamp() + Duration::from_secs(60);
        if let Some(previous) = deadline.set(cx, next) {
            cx.delete_event_timer(previous);
        }
        cx.register_event_timer(next);
        Ok(())
    }

    fn on_timer<C: Collector<String>>(
        &mut self,
        deadline: &mut Self::State,
        cx: &TimerContext<'_, u32>,
        at: Timestamp,
        out: &mut C,
    ) -> Result {
        deadline.clear(cx);
        out.collect(at, format!("{at} sensor {} is silent", cx.key()))
    }
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;

    // Milliseconds, and the sensor that sends a signal.
    env.source("signals", Values::timestamped([(0, 1), (5_000, 2), (50_000, 1)]))
        .watermarks(WatermarkStrategy::monotonous())
        .key_by(|sensor| *sensor)
        .process(Watchdog)
        .sink("print", Print::new());

    env.execute("watchdog")?;
    Ok(())
}
