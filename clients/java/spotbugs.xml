<FindBugsFilter>
  <!-- Results hand their fresh lists and bytes over to the caller, without a copy. -->
  <Match>
    <Bug pattern="EI_EXPOSE_REP,EI_EXPOSE_REP2"/>
  </Match>
</FindBugsFilter>
