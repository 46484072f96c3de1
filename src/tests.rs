//! The prelude's names don't clash with those of other modules that programs import with `*`. This is checked when it
//! compiles: an ambiguous name can't be imported.
#![allow(unused_imports, reason = "names are imported, not used")]

use crate::prelude::*;
use crate::{
    checkpoint::*, connectors::*, graph::*, job::*, metrics::*, operator::*, pipeline::*,
    process::*, state::*, stream::*, testing::*, window::*,
};
use ::anyhow::*;
use ::clap::*;
use ::crossbeam_channel::*;
use ::serde::*;
use ::std::{
    borrow::*, cell::*, cmp::*, collections::*, env::*, error::*, fmt::*, fs::*, future::*,
    hash::*, io::*, iter::*, mem::*, net::*, ops::*, path::*, process::*, rc::*, str::*, sync::*,
    task::*, thread::*, time::*,
};
use ::tokio::*;
use ::tracing::*;

use self::{
    AggregatingState as _, BlackHole as _, BroadcastContext as _, BroadcastProcessFunction as _,
    BroadcastState as _, BroadcastStates as _, CoProcessFunction as _, Collector as _,
    DeadLetterFolder as _, DeadLetters as _, ElementsState as _, Expiring as _,
    KeyedBroadcastProcessFunction as _, KeyedProcessFunction as _, KeyedStates as _,
    ListState as _, MapState as _, OpenContext as _, ProcessContext as _, ProcessFunction as _,
    RecordContext as _, ReducingState as _, SideBuffer as _, SocketLines as _, SocketSink as _,
    StateTtl as _, StateValue as _, TimerContext as _, ValueState as _,
};
