import java.io.Serializable;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import org.apache.flink.api.common.eventtime.Watermark;
import org.apache.flink.api.connector.source.Boundedness;
import org.apache.flink.api.connector.source.ReaderOutput;
import org.apache.flink.api.connector.source.Source;
import org.apache.flink.api.connector.source.SourceReader;
import org.apache.flink.api.connector.source.SourceReaderContext;
import org.apache.flink.api.connector.source.SplitEnumerator;
import org.apache.flink.api.connector.source.SplitEnumeratorContext;
import org.apache.flink.api.connector.source.lib.NumberSequenceSource;
import org.apache.flink.api.connector.source.lib.NumberSequenceSource.NumberSequenceSplit;
import org.apache.flink.core.io.InputStatus;
import org.apache.flink.core.io.SimpleVersionedSerializer;

/**
 * The source of integration-tests/benchmarks/nexmark: the subtasks take turns in making the events of one millisecond, and a watermark follows each
 * such stripe. Flink's own splits of numbers keep the positions, so the source needs no enumerator of its own.
 */
class Events<T> implements Source<T, NumberSequenceSplit, Collection<NumberSequenceSplit>> {
  static final long STRIPE = 1000;

  /** Makes the record for an event's number; null if the query skips that event. */
  interface Maker<T> extends Serializable {
    T make(long number);
  }

  private final NumberSequenceSource splits = new NumberSequenceSource(0, 0);
  private final long count, perSecond;
  private final Maker<T> maker;

  /** `perSecond` limits all subtasks together; 0 is no limit. */
  Events(long count, long perSecond, Maker<T> maker) {
    this.count = count;
    this.perSecond = perSecond;
    this.maker = maker;
  }

  public Boundedness getBoundedness() {
    return Boundedness.CONTINUOUS_UNBOUNDED;
  }

  public SplitEnumerator<NumberSequenceSplit, Collection<NumberSequenceSplit>> createEnumerator(
      SplitEnumeratorContext<NumberSequenceSplit> context) {
    return splits.restoreEnumerator(context, List.of());
  }

  public SplitEnumerator<NumberSequenceSplit, Collection<NumberSequenceSplit>> restoreEnumerator(
      SplitEnumeratorContext<NumberSequenceSplit> context, Collection<NumberSequenceSplit> none) {
    return createEnumerator(context);
  }

  public SimpleVersionedSerializer<NumberSequenceSplit> getSplitSerializer() {
    return splits.getSplitSerializer();
  }

  public SimpleVersionedSerializer<Collection<NumberSequenceSplit>> getEnumeratorCheckpointSerializer() {
    return splits.getEnumeratorCheckpointSerializer();
  }

  public SourceReader<T, NumberSequenceSplit> createReader(SourceReaderContext context) {
    return new Reader(context.getIndexOfSubtask(), context.currentParallelism());
  }

  private class Reader implements SourceReader<T, NumberSequenceSplit> {
    private final long step;
    private long next, dueNanos = System.nanoTime();

    Reader(int subtask, int parallelism) {
      next = subtask * STRIPE;
      step = parallelism * STRIPE;
    }

    public InputStatus pollNext(ReaderOutput<T> output) {
      if (next >= count) return InputStatus.END_OF_INPUT;
      if (perSecond > 0) {
        LockSupport.parkNanos(dueNanos - System.nanoTime());
        dueNanos += step * 1_000_000_000 / perSecond;
      }

      for (long number = next; number < Math.min(next + STRIPE, count); number++) {
        T record = maker.make(number);
        if (record != null) output.collect(record, number / STRIPE);
      }
      next += step;
      output.emitWatermark(new Watermark(next / STRIPE - 1));
      return InputStatus.MORE_AVAILABLE;
    }

    public List<NumberSequenceSplit> snapshotState(long checkpoint) {
      return new ArrayList<>(List.of(new NumberSequenceSplit("from " + next, next, next)));
    }

    public void addSplits(List<NumberSequenceSplit> restored) {
      next = restored.get(0).from();
    }

    public CompletableFuture<Void> isAvailable() {
      return CompletableFuture.completedFuture(null);
    }

    public void start() {}

    public void notifyNoMoreSplits() {}

    public void close() {}
  }
}
