<FindBugsFilter>
  <!-- Results hand their fresh lists and bytes over to the caller, without a copy. -->
  <Match>
    <Bug pattern="EI_EXPOSE_REP,EI_EXPOSE_REP2"/>
  </Match>
  <!-- The conditions that WorkerRun passes to its await run under the monitor. -->
  <Match>
    <Class name="io.sierradb.WorkerRun"/>
    <Bug pattern="IS2_INCONSISTENT_SYNC"/>
  </Match>
  <!-- These tests keep statements beyond their handlers on purpose. -->
  <Match>
    <Class name="io.sierradb.suite.ReadModelTest"/>
    <Bug pattern="OBL_UNSATISFIED_OBLIGATION"/>
  </Match>
</FindBugsFilter>
