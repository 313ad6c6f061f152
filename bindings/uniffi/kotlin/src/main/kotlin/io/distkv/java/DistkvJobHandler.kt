package io.distkv.java

/** Does the work of a job, on a thread of its worker. */
public fun interface DistkvJobHandler {
    /** Returning acknowledges the job, so wait for any future that does the work. Throwing fails the attempt. */
    @Throws(Exception::class)
    public fun handle(job: DistkvJob)
}
