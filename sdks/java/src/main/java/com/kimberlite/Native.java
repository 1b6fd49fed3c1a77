package com.kimberlite;

import java.nio.ByteBuffer;

/**
 * The functions of the native library, which are defined in sdks/java/native.
 *
 * <p>A function that submits an operation returns its id; any other returns 0 or its result. A
 * failure is a negative number for {@link Failure#check}. Arguments are packed, so that the cost of
 * a call does not depend on the number of events. Call {@link NativeLibrary#load} before any of
 * them.
 */
final class Native {
    private Native() {}

    static native int abiVersion();

    static native byte[] version();

    /** Whether connecting to the address would search for the engine library. */
    static native boolean engineIsNeeded(byte[] address);

    static native long engineLoad(byte[] path);

    /** Sends log messages to the method {@code line} of the class. */
    static native long log(Class<?> log, int maxLevel);

    /** Reads and frees a failure's detail. */
    static native byte[] detail(long detail, long[] numbers);

    // Options.

    static native long optionsNew();

    static native long optionsAddAddress(long options, byte[] address);

    static native long optionsSetTenant(long options, long tenant);

    static native long optionsSetAuthToken(long options, byte[] token);

    static native long optionsSetNumber(long options, byte[] name, long value);

    static native long optionsSetText(long options, byte[] name, byte[] value);

    static native void optionsFree(long options);

    // Queues.

    static native long queueNew();

    static native void queueClose(long queue);

    /**
     * Receives completions, with {@link Completion#NUMBERS} numbers each, and returns their number.
     */
    static native long queuePoll(long queue, long[] completions, int most, long timeoutMs);

    static native void cancel(long operation);

    /**
     * Frees the result of a completion of this kind; an open object is closed in the background.
     */
    static native void discard(int kind, long result, long detail);

    // Operations of a client.

    static native long connect(long options, long queue, long tag);

    static native long close(long client, long queue, long tag, long timeoutMs);

    /** Returns a client that acts for a person. */
    static native long actingFor(long client, byte[] user, byte[] purpose);

    static native void actingClose(long client);

    static native long createStream(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            byte[] name,
            int dataClass,
            int createFlags);

    static native long streamInfo(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            long stream);

    static native long streamByName(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            byte[] name);

    /**
     * {@code numbers} has the fields of a KmbCommand and of each KmbCommandPart, without their
     * sizes. With the queue 0, the call waits, discards the page and updates them.
     */
    static native long commandStep(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            long[] numbers,
            byte[] text,
            byte[] data,
            int[] lengths);

    /** Copies the command and parts of a completed step into the array that the step was given. */
    static native void commandNumbers(long address, long[] numbers);

    static native long append(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            long stream,
            byte[] streamName,
            byte[] data,
            int[] lengths,
            int attributes,
            long[] options,
            byte[] subjects);

    /** Appends on the calling thread, and waits for it. */
    static native long appendHere(
            long client,
            long timeoutMs,
            long stream,
            byte[] streamName,
            byte[] data,
            int[] lengths,
            int attributes,
            long[] options,
            byte[] subjects,
            long[] appended);

    static native long transact(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            long[] parts,
            int appendCount,
            int unchangedCount,
            byte[] data,
            int[] lengths,
            int attributes,
            long[] options,
            byte[] subjects);

    static native long read(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            long stream,
            byte[] streamName,
            long[] options,
            byte[] filterText,
            int[] filterShape);

    static native long subscribe(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            long[] options,
            byte[] filterText,
            int[] filterShape,
            byte[] name,
            byte[] streamName);

    static native long query(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            byte[] sql,
            byte[] types,
            long[] values,
            byte[] heap,
            int atKind,
            long at);

    static native long queryCursor(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            byte[] sql,
            byte[] types,
            long[] values,
            byte[] heap,
            int atKind,
            long at);

    // Administrative calls.

    static native long invoke(
            long client,
            long queue,
            long tag,
            long timeoutMs,
            long minPosition,
            int flags,
            int number,
            byte[] arguments);

    /** Returns a result for recordFree. */
    static native long invokeOffline(int number, byte[] arguments);

    static native byte[] recordBytes(long result);

    static native void recordFree(long result);

    // Named readers.

    static native long namedReaderCommit(
            long subscription,
            long queue,
            long tag,
            long timeoutMs,
            long position,
            long stream,
            long offset);

    // Readers, cursors and subscriptions.

    static native long readerOpen(
            long client,
            long timeoutMs,
            long minPosition,
            int flags,
            long stream,
            byte[] streamName,
            long[] options,
            byte[] filterText,
            int[] filterShape);

    static native long readerNext(long reader, long queue, long tag);

    static native void readerClose(long reader);

    static native long cursorSchema(long cursor);

    static native long cursorNext(long cursor, long queue, long tag);

    static native void cursorClose(long cursor);

    static native long subscriptionWait(
            long subscription, long queue, long tag, long ticket, long timeoutMs);

    /** Returns a page for {@link #pageFree} or 0, and writes the delivery to the array. */
    static native long subscriptionPoll(long subscription, int flags, long[] delivery);

    /** The outcome is a {@code KMB_HANDLER_*} value. The error type is null for a success. */
    static native long subscriptionSettle(long worker, int outcome, byte[] errorType);

    /** Returns the index of the event that is delivered from the worker's last page, or 0. */
    static native long subscriptionNextInPage(long worker);

    static native long subscriptionLeave(long worker, long queue, long tag);

    static native long subscriptionPlace(long subscription, long[] numbers);

    static native void subscriptionClose(long subscription);

    // CloudEvents. Both return a page for pageFree.

    static native long fromCloudEvents(byte[] json);

    /** {@code times} starts with one column's values, and receives two numbers for each. */
    static native long cellsToTimes(
            byte[] types, byte[] heap, int heapLength, byte[] name, long[] times);

    /** Masks a statement in place, and returns its new length. */
    static native long maskSql(byte[] sql);

    static native long toCloudEvents(
            byte[] data,
            int[] lengths,
            int attributes,
            long firstOffset,
            long timestampNs,
            byte[] source);

    // Results.

    static native long pageNumbers(long page, long[] numbers);

    static native long pageAttributes(long page, byte[] data, int[] ends);

    static native long pageOrigins(
            long page,
            long[] offsets,
            long[] positions,
            int[] sources,
            long[] streamIds,
            byte[] text,
            int[] textEnds);

    static native ByteBuffer buffer(long address, long bytes);

    static native void pageFree(long page);

    static native void pageColumns(long page, byte[] data, int[] ends, long[] timestamps);

    static native long result(long result, long[] numbers);

    /** A column's name, or its declared type if {@code which} is 1. */
    static native byte[] resultColumn(long result, int column, int which);

    static native long resultCells(long result, byte[] types, long[] values, byte[] heap);

    /** Returns a stream's name, and writes its numbers and head to the arrays. */
    static native byte[] stream(long list, long[] numbers, byte[] head);

    static native void transacted(long transacted, long[] numbers);
}
